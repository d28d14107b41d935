package lead

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// departing is the rig's manager while its daemon stops.
type departing struct {
	*rig
	slept, limit time.Duration
	meanwhile    func() // runs during each sleep
	refusal      error  // the result of a transfer
}

func newDeparting(t *testing.T) *departing { return &departing{rig: newRig(t), meanwhile: func() {}} }

func (d *departing) State() core.State                     { return d.state }
func (d *departing) View() core.View                       { return d.Manager.View(d.rig, d.now) }
func (d *departing) Peers() map[string]detector.PeerStatus { return d.status }

func (d *departing) Within(limit time.Duration, step func() error) error {
	d.limit = limit
	return step()
}

func (d *departing) Sleep(length time.Duration) error {
	if d.slept += length; d.slept > d.limit {
		return context.DeadlineExceeded
	}
	d.meanwhile()
	return nil
}

func (d *departing) HandOver(to string) error {
	d.rig.HandOver(to)
	return d.refusal
}

func TestResignChoosesAHealthyManagerThatStays(t *testing.T) {
	fullDisk := map[string][]core.PartRecord{"h2": {{Part: core.Part{Kind: core.StatePart, Health: core.HealthFull}}}}
	for name, c := range map[string]struct {
		change func(*departing)
		want   string
	}{
		"all are healthy": {func(*departing) {}, "h2 leads"},
		"h1 hears itself": {func(d *departing) { d.hears("h1", detector.Alive, 1) }, "h2 leads"},
		"h2 restarts":     {func(d *departing) { d.state.Nodes["h2"] = core.Node{Restarting: true} }, "h3 leads"},
		"h2 shuts down":   {func(d *departing) { d.state.Nodes["h2"] = core.Node{Leaving: true} }, "h3 leads"},
		"h2 is silent":    {func(d *departing) { d.hears("h2", detector.Silent, 1) }, "h3 leads"},
		"h2 has no log":   {func(d *departing) { d.state.Parts = fullDisk }, "h3 leads"},
		"no other voter":  {func(d *departing) { d.state.Managers = map[string]string{"h1": "h1"} }, ""},
	} {
		d := newDeparting(t)
		d.meanwhile = func() { c.change(d) }
		if err := Resign(d); err != nil || d.did != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, d.did, err, c.want)
		}
	}
}

func TestFollowerResignsImmediately(t *testing.T) {
	d := newDeparting(t)
	d.leader = "h3"
	if err := Resign(d); err != nil || d.did != "" || d.slept != 0 {
		t.Errorf("got %q and %v after %v, want nothing", d.did, err, d.slept)
	}
}

func TestResignReportsItsFailures(t *testing.T) {
	d := newDeparting(t)
	d.refusal = errors.New("the transfer has failed")
	if err := Resign(d); !errors.Is(err, d.refusal) {
		t.Errorf("got %v, want %v", err, d.refusal)
	}
	d.slept = resignTimeout
	if err := Resign(d); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
}

func TestAwaitSuccessorWaitsForTheHandoverWithinALimit(t *testing.T) {
	for takes, want := range map[time.Duration]error{3 * time.Second: nil, time.Hour: context.DeadlineExceeded} {
		d := newDeparting(t)
		d.state.AutoManagers, d.state.Nodes["h4"] = true, core.Node{Name: "h4"}
		d.hears("h4", detector.Alive, 1)
		d.meanwhile = func() { // The host learns of its own drain only now.
			d.state.Nodes["h1"] = core.Node{Name: "h1", Leaving: true}
			if d.slept >= takes {
				d.state.Managers = map[string]string{"h2": "h2", "h3": "h3", "h4": "h4"}
			}
		}

		err := AwaitSuccessor(d)
		if d.slept.Truncate(time.Second) != min(takes, successorTimeout) || !errors.Is(err, want) {
			t.Errorf("a handover of %v: got %v after %v, want %v", takes, err, d.slept, want)
		}
	}
}
