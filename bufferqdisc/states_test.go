package bufferqdisc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/share"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/check"
)

// fakePort notes what the state machine has it do. The ports of one buffer share calls and fail.
type fakePort struct {
	name  string
	calls *[]string
	fail  *string // the call that fails, like "Hold b"; once

	releasing chan struct{} // not nil: Release tells here that it has begun, and lasts until Stop
	stopped   chan struct{}
	notice    int
}

var errFake = errors.New("fake")

func (p *fakePort) call(what string) error {
	what += " " + p.name
	*p.calls = append(*p.calls, what)
	if *p.fail != what {
		return nil
	}
	*p.fail = ""
	return errFake
}

func (p *fakePort) Hold() error           { return p.call("Hold") }
func (p *fakePort) EndEpoch() error       { return p.call("EndEpoch") }
func (p *fakePort) Open() error           { return p.call("Open") }
func (p *fakePort) Check() error          { return p.call("Check") }
func (p *fakePort) Remove() error         { return p.call("Remove") }
func (p *fakePort) Cut() error            { return p.call("Cut") }
func (p *fakePort) Leave() error          { return p.call("Leave") }
func (p *fakePort) Stats() (Stats, error) { return Stats{}, nil }
func (p *fakePort) Packets() uint64       { return 0 }

func (p *fakePort) AddBypass(map[string]*ebpf.Map) error { return nil }

func (p *fakePort) SetLimit(bytes int) error { return p.call(fmt.Sprint("SetLimit ", bytes)) }

func (p *fakePort) Notice() int { return p.notice }
func (p *fakePort) Stop()       { close(p.stopped) }

func (p *fakePort) Release(time.Time) error {
	err := p.call("Release")
	if p.releasing != nil {
		p.releasing <- struct{}{}
		<-p.stopped
		err = ErrCut
	}
	return err
}

// fakeBuffer has two ports, a and b.
func fakeBuffer(t *testing.T) (b *buffer, calls *[]string, fail *string) {
	return fakeBufferIn(t, share.NewPool())
}

func fakeBufferIn(t *testing.T, pool *share.Pool) (b *buffer, calls *[]string, fail *string) {
	calls, fail = new([]string), new(string)
	h := &rtnl.Handle{Handle: &netlink.Handle{}}
	b, err := newBuffer(h, pool.Join(defaultLimit), "fake", []string{"a", "b"}, func(tap string, _ int) (port, error) {
		fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
		t.Cleanup(func() { unix.Close(fd) })
		return &fakePort{name: tap, calls: calls, fail: fail, stopped: make(chan struct{}), notice: fd}, err
	})
	must(t, err)
	return b, calls, fail
}

// opens says whether one of these calls lets packets go.
func opens(calls []string) bool {
	return slices.ContainsFunc(calls, func(c string) bool {
		return strings.HasPrefix(c, "Release") || strings.HasPrefix(c, "Open") || strings.HasPrefix(c, "Remove")
	})
}

// TestAnErrorLetsNothingGo: when the end of an epoch or a check fails at one NIC, no packet of any
// NIC goes until Open, which is the cluster's word.
func TestAnErrorLetsNothingGo(t *testing.T) {
	for _, c := range []struct{ fail, during string }{
		{"Check a", "EndEpoch"}, {"Check b", "EndEpoch"}, {"EndEpoch a", "EndEpoch"}, {"EndEpoch b", "EndEpoch"},
		{"Check a", "Release"}, {"Check b", "Release"},
	} {
		for _, next := range []string{"Open", "Abandon", "Leave"} {
			t.Run(c.fail+" during "+c.during+" then "+next, func(t *testing.T) {
				b, calls, fail := fakeBuffer(t)
				must(t, b.Hold())
				e, err := Epoch(0), error(nil)
				if c.during == "EndEpoch" {
					*fail = c.fail
					_, err = b.EndEpoch()
				} else {
					e, err = b.EndEpoch()
					must(t, err)
					*fail = c.fail
					err = b.Release(e, whenever)
				}
				if !errors.Is(err, errFake) {
					t.Errorf("%s: %v", c.during, err)
				}
				if _, err := b.EndEpoch(); !errors.Is(err, errFake) {
					t.Errorf("EndEpoch again: %v", err)
				}
				for _, err := range []error{b.Release(e, whenever), b.Hold()} {
					if !errors.Is(err, errFake) {
						t.Errorf("after the error: %v", err)
					}
				}
				if opens(*calls) {
					t.Errorf("it did %v", *calls)
				}
				if next != "Open" {
					must(t, map[string]func() error{"Abandon": b.Abandon, "Leave": b.Leave}[next]())
					if !errors.Is(b.Open(), ErrCut) || opens(*calls) {
						t.Errorf("after %s: %v", next, *calls)
					}
					return
				}
				must(t, b.Open())
				must(t, b.Hold())
				e, err = b.EndEpoch()
				must(t, err)
				must(t, b.Release(e, whenever))
			})
		}
	}
}

// TestHoldFailsHalfWay: the NIC that holds already is opened again. If that fails, too, the buffer
// is broken, and not open.
func TestHoldFailsHalfWay(t *testing.T) {
	b, calls, fail := fakeBuffer(t)
	*fail = "Hold b"
	if err := b.Hold(); !errors.Is(err, errFake) || b.Stats().Holding || !slices.Contains(*calls, "Open a") {
		t.Errorf("%v, %v", err, *calls)
	}
	b, _, fail = fakeBuffer(t)
	b.ports[0].(*fakePort).fail = new(string)
	*b.ports[0].(*fakePort).fail = "Open a"
	*fail = "Hold b"
	if err := b.Hold(); !errors.Is(err, errFake) || !b.Stats().Holding {
		t.Errorf("then Open fails: %v", err)
	}
	if _, err := b.EndEpoch(); !errors.Is(err, errFake) {
		t.Errorf("EndEpoch: %v", err)
	}
	must(t, b.Open())
}

// TestLateInTheSecondNIC: what is held there after a Release that came too late goes by the next one.
func TestLateInTheSecondNIC(t *testing.T) {
	b, calls, fail := fakeBuffer(t)
	must(t, b.Hold())
	e, err := b.EndEpoch()
	must(t, err)
	*fail, *calls = "Release b", nil
	if err := b.Release(e, whenever); !errors.Is(err, errFake) {
		t.Errorf("late: %v", err)
	}
	must(t, b.Release(e, whenever))
	count := map[string]int{}
	for _, c := range *calls {
		count[c]++
	}
	if count["Release a"] != 2 || count["Release b"] != 2 {
		t.Errorf("it did %v", *calls)
	}
}

// TestDuringARelease: the guest stands still in an EndEpoch, so EndEpoch does not wait until packets
// are sent. Abandon ends the release.
func TestDuringARelease(t *testing.T) {
	b, calls, _ := fakeBuffer(t)
	slow := b.ports[0].(*fakePort)
	slow.releasing = make(chan struct{})
	must(t, b.Hold())
	e, err := b.EndEpoch()
	must(t, err)
	released := make(chan error)
	go func() { released <- b.Release(e, whenever) }()
	check.Receive(t, slow.releasing, "the release begins")
	if _, err := b.EndEpoch(); !errors.Is(err, ErrNotReleased) {
		t.Errorf("EndEpoch: %v", err)
	}
	b.Stats()
	abandoned := make(chan error)
	go func() { abandoned <- b.Abandon() }()
	if err := check.Receive(t, released, "the end of Release"); !errors.Is(err, ErrCut) {
		t.Errorf("Release: %v", err)
	}
	must(t, check.Receive(t, abandoned, "the end of Abandon"))
	if !slices.Contains(*calls, "Cut a") || !slices.Contains(*calls, "Cut b") {
		t.Errorf("it did %v", *calls)
	}
	if err := b.Release(e, whenever); !errors.Is(err, ErrCut) {
		t.Errorf("Release: %v", err)
	}
}

func TestPortsFollowTheGuestsShare(t *testing.T) {
	pool := &share.Pool{Bytes: 1200}
	b, calls, fail := fakeBufferIn(t, pool)
	want := func(limits ...string) {
		t.Helper()
		got := slices.DeleteFunc(*calls, func(c string) bool { return !strings.HasPrefix(c, "SetLimit") })
		if *calls = nil; !slices.Equal(got, limits) {
			t.Errorf("got %q, want %q", got, limits)
		}
	}

	other, _, _ := fakeBufferIn(t, pool)
	*fail = "SetLimit 300 a"
	must(t, b.Hold())
	want("SetLimit 300 a", "SetLimit 300 b")
	commit(t, b)
	want("SetLimit 300 a", "SetLimit 300 b")
	commit(t, b)
	want()

	must(t, other.Teardown())
	_, err := newBuffer(&rtnl.Handle{Handle: &netlink.Handle{}}, pool.Join(1), "fake", []string{"c"},
		func(string, int) (port, error) { return nil, errFake })
	if !errors.Is(err, errFake) {
		t.Errorf("got %v, want the port's error", err)
	}
	commit(t, b)
	want("SetLimit 600 a", "SetLimit 600 b")
}

func TestFailedSetupRemovesItsPortsAndClosesItsSockets(t *testing.T) {
	h, err := rtnl.Open()
	must(t, err)
	defer h.Close()
	calls, fail := new([]string), "Remove a"
	const noDescriptor = -1
	_, err = newBuffer(h, share.NewPool().Join(1), "fake", []string{"a", "b"}, func(tap string, _ int) (port, error) {
		return &fakePort{name: tap, calls: calls, fail: &fail, notice: noDescriptor}, nil
	})

	if !errors.Is(err, unix.EBADF) || !errors.Is(err, errFake) {
		t.Errorf("got %v, want the cause and the failed removal", err)
	}
	if want := []string{"Remove a", "Remove b"}; !slices.Equal(*calls, want) {
		t.Errorf("got the calls %q, want %q", *calls, want)
	}
	if sockets, _ := h.GetSocketReceiveBufferSize(); len(sockets) > 0 {
		t.Errorf("got %d open netlink sockets, want none", len(sockets))
	}
}
