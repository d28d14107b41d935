package transport

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/test/check"
)

// tolerate replaces BBR, which not every kernel has.
func tolerate(t *testing.T, name string) {
	t.Helper()
	usual := lossTolerantControl
	t.Cleanup(func() { lossTolerantControl = usual })
	lossTolerantControl = name
}

// startWith gives a connection the congestion control of its host.
func startWith(t *testing.T, conn net.Conn, name string) {
	t.Helper()
	if err := sockets.SetCongestionControl(conn, name); err != nil {
		t.Skipf("this test needs root and the kernel's support to choose %s: %v", name, err)
	}
}

func TestChoiceOfCongestionControl(t *testing.T) {
	const near, far = 4*time.Millisecond - 1, 4 * time.Millisecond
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	for name, c := range map[string]struct {
		own, tolerant, setting string
		shortest               time.Duration
		replaced               bool
	}{
		"a near peer":               {"cubic", "reno", ControlAuto, near, false},
		"a distant peer":            {"cubic", "reno", ControlAuto, far, true},
		"no setting":                {"cubic", "reno", "", far, true},
		"the operator's choice":     {"reno", "cubic", ControlAuto, far, false},
		"the setting host":          {"cubic", "reno", ControlHost, far, false},
		"the setting bbr":           {"reno", "cubic", ControlBBR, 0, true},
		"a host that has chosen it": {"reno", "reno", ControlBBR, far, false},
		"a kernel without it":       {"cubic", "missing", ControlAuto, far, false},
	} {
		tolerate(t, c.tolerant)
		startWith(t, conn, c.own)
		want := c.own
		if c.replaced {
			want = c.tolerant
		}
		var state congestion
		state.choose(conn, c.setting, c.shortest)
		if got := sockets.CongestionControl(conn); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		if yielded := state.follow(conn, c.shortest, time.Second); yielded != c.replaced || sockets.CongestionControl(conn) != c.own {
			t.Errorf("%s: got %s in a queue, and yielded = %t", name, sockets.CongestionControl(conn), yielded)
		}
	}
}

func TestOnlyBulkServicesFollowTheSetting(t *testing.T) {
	h := nodes(t, 2)
	plain, _ := bulkPair(t, h, Join)
	own, other := sockets.CongestionControl(plain), "reno"
	if own == other {
		other = "cubic"
	}
	tolerate(t, other)
	h[0].CongestionControl, h[1].CongestionControl = ControlBBR, ControlBBR
	for s, want := range map[Service]string{API: own, Raft: own, Checkpoint: other, Move: other, LinkTest: other} {
		dialed, accepted := bulkPair(t, h, s)
		if got := [2]string{sockets.CongestionControl(dialed), sockets.CongestionControl(accepted)}; got != [2]string{want, want} {
			t.Errorf("%s: got %v at the two ends, want %s", s, got, want)
		}
	}
}

func TestConnectionYieldsWhileItsRoundTripIsLong(t *testing.T) {
	const ms = time.Millisecond
	tolerate(t, "reno")
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	startWith(t, conn, "cubic")
	wideOf(conn).congestion = congestion{}
	wideOf(conn).congestion.choose(conn, ControlAuto, 10*ms)
	for _, step := range []struct {
		name              string
		shortest, current time.Duration
		want              string
		yielded           bool
	}{
		{"a short queue", 10 * ms, 40 * ms, "reno", false},
		{"a long one", 10 * ms, 40*ms + 1, "cubic", true},
		{"it shrinks", 10 * ms, 20 * ms, "cubic", true},
		{"it has almost gone", 10 * ms, 20*ms - 1, "reno", false},
		{"a peer that is still distant", 4 * ms, 4 * ms, "reno", false},
		{"another queue", 4 * ms, 100 * ms, "cubic", true},
		{"the peer turns out to be near", 4*ms - 1, 100 * ms, "cubic", false},
		{"that is final", 10 * ms, 10 * ms, "cubic", false},
	} {
		yielded := FollowRoundTrip(conn, step.shortest, step.current)
		if got := sockets.CongestionControl(conn); got != step.want || yielded != step.yielded {
			t.Errorf("%s: got %s and yielded = %t, want %s and %t", step.name, got, yielded, step.want, step.yielded)
		}
	}
	pipe, _ := net.Pipe()
	if FollowRoundTrip(pipe, ms, time.Second) || FollowRoundTrip(Conn{Conn: tls.Client(pipe, nil)}, ms, time.Second) {
		t.Error("a connection of another package has yielded")
	}
}

func TestSlowStartIsRepeatedWhenTheRoundTripGrowsAgain(t *testing.T) {
	const ms = time.Millisecond
	tolerate(t, "reno")
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	startWith(t, conn, "cubic")
	for current, want := range map[time.Duration]string{90 * ms: "reno", 90*ms + 1: "cubic"} {
		startWith(t, conn, "reno") // Only a repetition replaces it.
		state := congestion{replaced: "cubic", yielded: 60 * ms}
		if yielded := state.follow(conn, 10*ms, current); !yielded || sockets.CongestionControl(conn) != want {
			t.Errorf("%v: got %s and yielded = %t, want %s", current, sockets.CongestionControl(conn), yielded, want)
		}
	}
}

func TestNearConnectionOnlyRepeatsItsSlowStart(t *testing.T) {
	const ms = time.Millisecond
	tolerate(t, "reno")
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	startWith(t, conn, "cubic")
	var state congestion
	if state.choose(conn, ControlAuto, ms); state.replaced != "cubic" || state.follow(conn, ms, 60*ms) {
		t.Errorf("got %q and a slow start after %v, want none for a connection without losses", state.replaced, state.yielded)
	}
	state.yielded = 20 * ms
	if !state.follow(conn, ms, 60*ms) || state.yielded != 60*ms {
		t.Errorf("got the last slow start at %v, want another for the longer round trip", state.yielded)
	}
	if state.follow(conn, ms, ms) || sockets.CongestionControl(conn) != "cubic" {
		t.Errorf("got %s after the queue has gone, want cubic", sockets.CongestionControl(conn))
	}

	for info, want := range map[unix.TCPInfo]bool{
		{Total_retrans: 1, Snd_cwnd: 100, Snd_ssthresh: 100}: true,
		{Total_retrans: 1, Snd_cwnd: 101, Snd_ssthresh: 10}:  false,
		{Total_retrans: 1, Snd_cwnd: 10, Snd_ssthresh: 101}:  false,
		{Snd_cwnd: 10, Snd_ssthresh: 16}:                     false,
	} {
		if isStunted(info) != want {
			t.Errorf("a window of %d with the threshold %d after %d losses: want stunted = %t",
				info.Snd_cwnd, info.Snd_ssthresh, info.Total_retrans, want)
		}
	}
}

func TestOnlyADistantConnectionKeepsReopeningItsWindow(t *testing.T) {
	stunted, began := unix.TCPInfo{Total_retrans: 1, Snd_cwnd: 40, Snd_ssthresh: 30}, time.Now()
	if near := (congestion{near: true}); near.mayReopen(stunted, began) {
		t.Error("a near connection ignores congestion")
	}
	var distant congestion
	if distant.mayReopen(unix.TCPInfo{Total_retrans: 1, Snd_cwnd: 400}, began) {
		t.Error("a large window is reopened")
	}
	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{0, true}, {slowStartInterval - 1, false}, {slowStartInterval, true}} {
		if got := distant.mayReopen(stunted, began.Add(step.after)); got != step.want {
			t.Errorf("after %v: got %t, want %t", step.after, got, step.want)
		}
	}
}

func TestLossesReopenOnlyTheWindowOfAConnectionInAQueue(t *testing.T) {
	const ms = time.Millisecond
	tolerate(t, "reno")
	conn, peer := bulkPair(t, nodes(t, 2), Checkpoint)
	startWith(t, conn, "cubic")
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	check.Must(t, sockets.ControlConn(peer, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	}))
	_, err := conn.Write([]byte("lost"))
	check.Must(t, err)
	check.Until(t, "the window has shrunk", func() bool { return isStunted(sockets.TCPInfo(conn)) })

	for name, c := range map[string]struct {
		state             *congestion
		shortest, current time.Duration
		reopens           bool
	}{
		"distant, in a queue":    {&congestion{yielded: 60 * ms}, 10 * ms, 60 * ms, true},
		"distant, with BBR":      {&congestion{}, 10 * ms, 30 * ms, false},
		"near, in a new queue":   {&congestion{near: true}, ms, 60 * ms, true},
		"found near, in a queue": {&congestion{near: true, least: distantRoundTrip}, ms, 60 * ms, true},
		"near, without a queue":  {&congestion{near: true}, ms, ms, false},
	} {
		startWith(t, conn, "reno") // Only a new slow start replaces it.
		c.state.replaced = "cubic"
		yielded := c.state.follow(conn, c.shortest, c.current)
		if got := sockets.CongestionControl(conn); yielded != c.reopens || (got == "cubic") != c.reopens {
			t.Errorf("%s: got %s and yielded = %t, want a slow start: %t", name, got, yielded, c.reopens)
		}
	}
}

func TestNearPeerGetsSlowStartBack(t *testing.T) {
	const noThreshold = 1<<31 - 1 // TCP_INFINITE_SSTHRESH in Linux
	conn, peer := bulkPair(t, nodes(t, 2), Checkpoint)
	startWith(t, conn, "bbr")
	check.Until(t, "BBR has set a threshold", func() bool {
		go func() { _, _ = conn.Write(make([]byte, 1<<20)) }() // A failure shows at the peer.
		_, err := io.CopyN(io.Discard, peer, 1<<20)
		check.Must(t, err)
		return sockets.TCPInfo(conn).Snd_ssthresh < noThreshold
	})
	state := congestion{replaced: "reno", least: distantRoundTrip}
	state.follow(conn, 0, 0)
	if got, threshold := sockets.CongestionControl(conn), sockets.TCPInfo(conn).Snd_ssthresh; got != "reno" || threshold != noThreshold {
		t.Errorf("got %s with a threshold of %d packets, want reno without one", got, threshold)
	}
}

// bulkPair returns both ends of a connection for a service.
func bulkPair(t *testing.T, h []*Endpoint, s Service) (dialed, accepted net.Conn) {
	t.Helper()
	ln := listen(t, h[0], s)
	dialed, err := h[1].Dial(t.Context(), s, h[0].Addr)
	check.Must(t, err)
	t.Cleanup(func() { dialed.Close() })
	accepted, err = ln.Accept()
	check.Must(t, err)
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

// wideOf returns the layer below TLS.
func wideOf(conn net.Conn) *wide {
	for {
		if w, ok := conn.(*wide); ok {
			return w
		}
		conn = conn.(interface{ NetConn() net.Conn }).NetConn()
	}
}

func TestOnlyBulkServicesReadAhead(t *testing.T) {
	h := nodes(t, 2)
	for s, want := range map[Service]bool{API: false, Raft: false, Checkpoint: true, Move: true, LinkTest: true} {
		if _, accepted := bulkPair(t, h, s); (wideOf(accepted).in != nil) != want {
			t.Errorf("%s: got reading ahead: %t", s, !want)
		}
	}
}
