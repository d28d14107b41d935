package detector

import (
	"crypto/hmac"
	"crypto/sha256"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/test/check"
)

// pingDetour answers only the datagram "ping".
type pingDetour struct{ noDetour }

func (pingDetour) Answer(b []byte, _ netip.AddrPort) []byte {
	return map[string][]byte{"ping": []byte("pong")}[string(b)]
}

// frozenConfig describes a node whose clock stands still, so that each peer gets only one reply.
func frozenConfig(t *testing.T) Config {
	b, err := net.ListenPacket("udp", "127.0.0.5:0")
	check.Must(t, err)
	t.Cleanup(func() { b.Close() })
	return Config{
		Self: "a", Listen: "127.0.0.1:0", Detour: pingDetour{}, Now: func() time.Time { return time.Unix(1000, 0) },
		Peers: map[string]Peer{"b": {Addr: b.LocalAddr().String()}},
	}
}

func firstHeartbeat(sender string, to *Detector) string {
	beat := packet{Heartbeat: judge.Heartbeat{Sender: sender, Incarnation: 1, Sequence: 1}}
	return string(seal(beat.marshal(to.cluster), to.cfg.Key))
}

// probeWith returns a probe of package reach.
func probeWith(key []byte) string {
	b := append([]byte("\x00\x00\x00\x00hRQ1"), make([]byte, 18)...)
	mac := hmac.New(sha256.New, key)
	mac.Write(b)
	return string(mac.Sum(b))
}

// exchange sends datagrams from an address, and returns the first reply.
func exchange(t *testing.T, from string, to *Detector, datagrams ...string) string {
	t.Helper()
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, to.listen.LocalAddr().(*net.UDPAddr))
	check.Must(t, err)
	defer conn.Close()
	for _, d := range datagrams {
		_, err := conn.Write([]byte(d))
		check.Must(t, err)
	}

	conn.SetReadDeadline(time.Now().Add(check.Patience))
	reply := make([]byte, maxPacket)
	n, err := conn.Read(reply)
	check.Must(t, err)
	return string(reply[:n])
}

func TestWhichDatagramsAreAnsweredAndUseful(t *testing.T) {
	d, replied := unstarted(t, frozenConfig(t)), replies{}
	everybody := func(netip.Addr) bool { return true }
	for _, c := range []struct {
		what, datagram   string
		answers          func(netip.Addr) bool
		answered, useful bool
	}{
		{"junk", "?", everybody, false, false},
		{"a detour's probe", "ping", nil, true, true},
		{"a probe", probeWith(nil), everybody, true, true},
		{"a probe with another key", probeWith([]byte("a guess")), everybody, false, false},
		{"a probe while nobody may ask", probeWith(nil), nil, false, false},
		{"a heartbeat", firstHeartbeat("b", d), nil, true, true},
		{"the same heartbeat", firstHeartbeat("b", d), nil, false, true},
	} {
		d.cfg.Answers = c.answers
		answer, _, useful := d.handle([]byte(c.datagram), netip.MustParseAddrPort("127.0.0.5:9"), d.heard, replied)
		if (answer != nil) != c.answered || useful != c.useful {
			t.Errorf("%s: got the answer %q, useful: %t, want %t and %t", c.what, answer, useful, c.answered, c.useful)
		}
	}
}

func TestBothSocketsAnswerProbesButNoJunkWhileTheDetectorIsBusy(t *testing.T) {
	d := unstarted(t, frozenConfig(t))
	go d.Run(t.Context())
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, from := range []string{"127.0.0.5", "127.0.0.9", "127.0.0.9"} {
		if got := exchange(t, from, d, "?", "ping"); got != "pong" {
			t.Errorf("%s: got the reply %q, want only that to the probe", from, got)
		}
	}
}

func TestReplayedHeartbeatDoesNotAdmitItsSource(t *testing.T) {
	d := unstarted(t, frozenConfig(t))
	go d.Run(t.Context())
	exchange(t, "127.0.0.2", d, firstHeartbeat("b", d))
	exchange(t, "127.0.0.9", d, firstHeartbeat("b", d), "ping")

	d.mu.Lock()
	defer d.mu.Unlock()
	if got := d.firstSources.observed["b"]; got != netip.MustParseAddr("127.0.0.2") {
		t.Errorf("got the address %v for b, want that of its first heartbeat", got)
	}
}

func TestOnlyJunkSlowsTheReaderOfStrangers(t *testing.T) {
	const rests, junk, useful = 3, 3*junkPerRest + 1, 2 * junkPerRest
	d := unstarted(t, frozenConfig(t))
	f := d.firstSources
	f.strangers.SetReadDeadline(time.Now().Add(check.Patience))
	sendFrom(t, "127.0.0.9", d.listen, useful+junk)

	synctest.Test(t, func(t *testing.T) {
		began, taken := time.Now(), 0
		d.receiveStrangers(f, func([]byte) (packet, bool) {
			if taken++; taken == useful+junk {
				f.strangers.Close()
			}
			return packet{}, taken <= useful
		})
		if got := time.Since(began); got != rests*junkRest {
			t.Errorf("got rests of %v after %d datagrams, want %v", got, taken, rests*junkRest)
		}
	})
}
