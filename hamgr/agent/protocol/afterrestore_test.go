package protocol

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// h2 confirms a failover, runs the guest, and loses power before Restored is committed. It returns, and reports that
// it has the newest disks. h1 was only cut off, or has handed the guest over, so its isolated copy is still alive.
func TestDisksOfAConfirmedFailoverAreKept(t *testing.T) {
	for name, h1 := range map[string]Machine{"the old copy is alive": &oneHost{}, "control: it has ended": ended{}} {
		t.Run(name, func(t *testing.T) {
			var s core.State
			guest := func() core.Protection { return s.Protections["g1"] }
			apply := func(commands ...core.Command) {
				for _, c := range commands {
					c.Domain, c.Generation = "g1", guest().Generation
					c, err := s.Proposal(c)
					check.Must(t, err)
					check.Must(t, core.Apply(&s, s.Index+1, c))
				}
			}
			for _, h := range []string{"h1", "h2", "h3"} {
				node := core.Node{Name: h, ID: h, Addr: h, RunID: core.NewRunID(h)}
				apply(core.Command{Kind: core.RegisterNode, Node: &node})
			}
			apply(core.Command{Kind: core.Protect, Protection: &core.Protection{
				Order: core.Order{Domain: "g1", UUID: "u", Mode: core.Buffer, Disks: true},
				Owner: core.Owner{Primary: "h1", Backup: "h2"},
			}}, core.Command{Kind: core.Synced})
			newest := Copy{Domain: "g1", UUID: "u", DirGeneration: guest().Generation}
			apply(core.Command{Kind: core.FailOver}, core.Command{Kind: core.FailoverConfirmed})

			machines := map[string]Machine{"h1": h1, "h2": ended{ran: true}}
			for p := guest(); p.Phase == core.Recovering; p = guest() {
				c, _ := (&Primary{Node: p.Primary, Machine: machines[p.Primary]}).afterRestore(p)
				apply(c)
			}
			if guest().Phase != core.Solo || guest().Primary == "h2" {
				return
			}

			apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced})
			newest.DiskCopy = core.DiskCopy{
				Host: "h2", Role: core.RolePrimary, State: core.CopyOutdated,
				Position: core.Position{Generation: newest.DirGeneration + 1},
				Diverged: s.CopyDiverged("g1", "u", "h2", newest.DirGeneration),
			}
			if stay := DisksStay(newest, s); stay != Always {
				t.Errorf("got g1 continued from its older disks, and the newer ones deleted after %v", stay)
			}
		})
	}
}

// remembering is a host that knows what has become of a failover.
type remembering struct {
	ended
	neverResumed, confirmed bool
}

func (r remembering) NeverResumed(core.Protection) bool { return r.neverResumed }
func (r remembering) Confirmed(core.Protection) bool    { return r.confirmed }

func TestGuestReturnsOnlyIfItCannotHaveRun(t *testing.T) {
	for name, test := range map[string]struct {
		machine remembering
		phase   core.Phase
		want    core.Kind
	}{
		"it boots from the disks here": {remembering{ended{ran: true}, false, true}, core.Recovering, core.Restored},
		"its restore has failed":       {remembering{ended{ran: true}, true, true}, core.Recovering, core.GiveBack},
		"its disks are missing":        {remembering{confirmed: true}, core.Recovering, core.MarkLost},
		"they are still missing":       {remembering{confirmed: true}, core.Lost, ""},
		"older nodes confirm nothing":  {remembering{}, core.Recovering, core.GiveBack},
	} {
		t.Run(name, func(t *testing.T) {
			o := provisionalOrder()
			o.Provisional, o.Disks, o.Mode, o.Phase = false, true, core.Buffer, test.phase
			c, known := (&Primary{Node: "h2", Machine: test.machine}).afterRestore(o)
			if known != (test.want != "") || known && c.Kind != test.want || c.Backup != "" {
				t.Errorf("got %+v and known = %t, want %q", c, known, test.want)
			}
		})
	}
}

// withoutBridge is a host that has the newest disks, and fails to start the guest a number of times.
type withoutBridge struct {
	remembering
	order            core.Protection
	failures, pauses int
}

func (h *withoutBridge) Order() *core.Protection { return &h.order }
func (h *withoutBridge) Pause() bool             { h.pauses++; return true }

func (h *withoutBridge) Start(core.Protection) error {
	if h.failures--; h.failures >= 0 {
		return errors.New("br0 is missing")
	}
	return nil
}

func TestFailedStartKeepsTheFormerCopyAndIsRetried(t *testing.T) {
	h := &withoutBridge{remembering: remembering{ended{ran: true}, false, true}, order: provisionalOrder(), failures: 2}
	h.order.Provisional, h.order.Disks = false, true
	p := &Primary{Node: "h2", Machine: h, Cluster: h}
	if c, known := p.afterRestore(h.order); !known || c.Kind != core.MarkLost || c.Stopped {
		t.Fatalf("got %s (known: %t, stopped: %t), want a lost guest that may still start", c.Kind, known, c.Stopped)
	}
	h.order.Phase = core.Lost
	if c, known := p.afterRestore(h.order); known || h.pauses != pausesBetweenStarts {
		t.Fatalf("got %s (known: %t) after %d pauses, want a wait and no report", c.Kind, known, h.pauses)
	}
	if c, known := p.afterRestore(h.order); !known || c.Kind != core.Restored {
		t.Errorf("got %s (known: %t) after the repair, want a restored guest", c.Kind, known)
	}
}

// hungStart is a host whose new QEMU neither runs the guest nor exits.
type hungStart struct{ withoutBridge }

func (*hungStart) State(bool) Guest { return Hung }

func TestHungStartKeepsTheFormerCopy(t *testing.T) {
	h := &hungStart{withoutBridge{remembering: remembering{ended{ran: true}, false, true}, order: provisionalOrder()}}
	h.order.Provisional, h.order.Disks = false, true
	p := &Primary{Node: "h2", Machine: h, Cluster: h}
	if c, known := p.afterRestore(h.order); !known || c.Kind != core.MarkLost || c.Stopped {
		t.Errorf("got %s (known: %t, stopped: %t), want a lost guest that may still start", c.Kind, known, c.Stopped)
	}
	h.order.Phase = core.Lost
	if _, known := p.afterRestore(h.order); known || p.duty(&h.order) != Finish {
		t.Error("the host does not keep waiting for its next attempt")
	}
}
