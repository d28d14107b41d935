package relay

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

const etherTest = 0x88b6 // local experimental (IEEE 802)

// network is a tap and what passes its filters.
type network struct {
	t    *testing.T
	tap  int // its file
	seen int // packet socket
}

func newNetwork(t *testing.T) (*network, *Port) {
	host := bridge.NewHost(t)
	n := &network{t: t, tap: host.Tap("g0", "")}
	host.Up("g0")
	var err error
	// A socket for one protocol gets packets behind the filters, one for all before them.
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherTest))
	n.seen, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(protocol))
	must(t, err)
	must(t, unix.SetsockoptTimeval(n.seen, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 60}))
	must(t, unix.Bind(n.seen, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: host.Link("g0").Attrs().Index}))
	h, err := rtnl.Open()
	must(t, err)
	p, err := New(h, "g0", 1<<20)
	must(t, err)
	t.Cleanup(func() {
		p.Remove()
		h.Close()
		unix.Close(n.seen)
	})
	return n, p
}

func (n *network) send(numbers ...byte) {
	for _, i := range numbers {
		frame := binary.BigEndian.AppendUint16(make([]byte, bridge.VnetHeader+12), etherTest)
		_, err := unix.Write(n.tap, append(append(frame, i), make([]byte, 45)...))
		must(n.t, err)
	}
}

// want fails the test unless exactly these packets are the next to pass.
func (n *network) want(numbers ...byte) {
	n.t.Helper()
	for _, i := range numbers {
		buf := make([]byte, 100)
		_, err := unix.Read(n.seen, buf)
		must(n.t, err)
		if buf[14] != i {
			n.t.Fatalf("packet %d has passed, want %d", buf[14], i)
		}
	}
}

// TestDeadlinePassesDuringARelease: this process may be stopped between any two packets, and go on
// after the deadline. The kernel then lets no packet pass, and none is lost.
func TestDeadlinePassesDuringARelease(t *testing.T) {
	for name, rest := range map[string]struct {
		do   func(*Port) error
		want []byte
	}{
		"then released": {func(p *Port) error {
			later := time.Now().Add(time.Hour)
			return errors.Join(p.Release(later), p.Release(later)) // again, as when another NIC was late
		}, []byte{2, 3}},
		"then opened": {(*Port).Open, []byte{2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			n, p := newNetwork(t)
			must(t, p.Hold())
			n.send(1, 2, 3)
			must(t, p.EndEpoch())
			n.send(4)
			first, err := p.next()
			must(t, err)
			p.memory.Get().deadline.Store(1 << 62)
			must(t, p.send(first))
			p.account()
			p.memory.Get().deadline.Store(1) // as if that had taken long
			for range 2 {
				if err := p.sendEpoch(); !errors.Is(err, hook.ErrLate) {
					t.Errorf("late: %v", err)
				}
			}
			s, err := p.Stats()
			must(t, err)
			if s.Released != 1 || s.HeldPackets != 3 || s.Dropped != 0 {
				t.Errorf("%+v", s)
			}
			must(t, rest.do(p))
			n.want(append([]byte{1}, rest.want...)...)
			must(t, p.Open())
			if name == "then released" {
				n.want(4)
			}
			n.send(5)
			n.want(5)
		})
	}
}

// TestStop: from then on no packet is sent, even by a Release without a deadline.
func TestStop(t *testing.T) {
	n, p := newNetwork(t)
	must(t, p.Hold())
	n.send(1)
	must(t, p.EndEpoch())
	p.Stop()
	if err := p.Release(time.Now().Add(time.Hour)); !errors.Is(err, hook.ErrCut) {
		t.Errorf("Release: %v", err)
	}
	if err := p.Open(); !errors.Is(err, hook.ErrCut) {
		t.Errorf("Open: %v", err)
	}
	if s, err := p.Stats(); err != nil || s.Released != 0 || s.HeldPackets != 1 {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestSmallerLimitDropsOnlyNewPackets(t *testing.T) {
	n, p := newNetwork(t)
	must(t, p.Hold())
	n.send(1, 2)
	must(t, p.SetLimit(1))
	n.send(3)
	if s, err := p.Stats(); err != nil || s.HeldPackets != 2 || s.Dropped != 1 {
		t.Errorf("got %+v (%v), want 2 held packets and 1 dropped", s, err)
	}
	must(t, p.Open())
	n.send(4)
	n.want(1, 2, 4)
}
