package primary

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

type fakeCluster = clustertest.Stub

// newJob is a job that was not started.
func newJob(t *testing.T, c *fakeCluster, o core.Protection) *Job {
	n := node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, c)
	j := New(n, core.State{}, o, false)
	t.Cleanup(j.reporter.endJob)
	return j
}

// TestOrdersDoNotGoBack: an order of an older generation is ignored, and the same order again wakes
// nobody.
func TestOrdersDoNotGoBack(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Solo}})
	first, changed := j.orders.Policy()
	j.Update(core.State{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h2", Generation: 2}})
	j.Update(core.State{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Solo}})
	if j.Order() != first {
		t.Errorf("went to %+v", j.Order())
	}
	select {
	case <-changed:
		t.Error("woken for nothing")
	default:
	}
	j.End(core.State{Ended: map[string]core.Ended{"g1": {Primary: "h2", Generation: 4}}})
	if j.Order() != nil {
		t.Errorf("still %+v", j.Order())
	}
	check.Receive(t, changed, "the change wakes the job")
}

// TestChangedOptions: what an operator changes reaches a guest's primary in the session that it has.
func TestChangedOptions(t *testing.T) {
	o := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Protected}}
	j := newJob(t, &fakeCluster{}, o)
	for _, c := range []core.Options{{Epoch: time.Second}, {Epoch: time.Second, MaxPause: 20}, {OnLoss: core.OnLossRestart}, {Probe: &core.Probe{URL: "tcp://g1:80"}}} {
		_, changed := j.orders.Policy()
		o = o.With(c)
		j.Update(core.State{}, o)
		select {
		case <-changed:
		default:
			t.Errorf("not heard: %+v", c)
		}
	}
}

// TestTellRepeats until the managers have answered, and keeps a refusal.
func TestTellRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{}
		c.Fail(errors.New("no leader"), errors.New("no leader"), core.ErrReplicaLost)
		j := newJob(t, c, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}})
		a := j.Tell(core.Command{Kind: core.Synced})
		if err := a.Refused(); err != nil {
			t.Errorf("before any answer: %v", err)
		}
		j.reporter.senders.Wait()
		if want := []core.Kind{core.Synced, core.Synced, core.Synced}; !slices.Equal(c.ProposedKinds(), want) || !errors.Is(a.Refused(), core.ErrReplicaLost) {
			t.Errorf("told %v; refused: %v", c.ProposedKinds(), a.Refused())
		}
	})
}

// putBehindGate puts the job's guest behind a gate that is open.
func putBehindGate(t *testing.T, j *Job) {
	bridge.NewHost(t).Tap("g0", "")
	g, err := bufferqdisc.NewGate("g1", []string{"g0"}, time.Now().Add(time.Hour))
	check.Must(t, err)
	t.Cleanup(g.Abandon)
	j.network.set(nil, g)
}

// TestAttachedInterface: what stands before a guest's interfaces stands before one that was attached, too, when the next session begins.
func TestAttachedInterface(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3}})
	putBehindGate(t, j)
	fd, err := bridge.OpenTAP("g1")
	check.Must(t, err)
	defer unix.Close(fd)
	gated := func(tap string) bool {
		left, err := bufferqdisc.Left([]string{tap})
		check.Must(t, err)
		return left
	}
	old := j.network.gate
	if err := j.network.Attach([]string{"g0", "g1"}); err != nil || !gated("g0") || !gated("g1") {
		t.Fatalf("gates: %v and %v; %v", gated("g0"), gated("g1"), err)
	}
	now := j.network.gate
	if err := j.network.Attach([]string{"g0", "g1"}); err != nil || j.network.gate != now || now == old {
		t.Errorf("the same interfaces: another gate; %v", err)
	}
	j.network.held = true
	if err := j.network.Attach([]string{"g0"}); err == nil {
		t.Error("the output of one that was detached is held")
	}
	j.network.gate.Abandon()
}

// TestSilence: the gate of a dead guest is closed before the cluster hears that the guest emits
// nothing any more. The gate of a guest that lives stays open.
func TestSilence(t *testing.T) {
	for c, open := range map[*core.Command]bool{
		{Kind: core.GoSolo}:                     true,
		{Kind: core.FailOver, CannotEmit: true}: false,
		{Kind: core.MarkLost, Stopped: true}:    false,
	} {
		for way, say := range map[string]func(*Job){
			"proposed": func(j *Job) { _ = j.Propose(*c) },
			"told":     func(j *Job) { j.Tell(*c); j.reporter.senders.Wait() },
		} {
			cluster, was := &fakeCluster{}, false
			j := newJob(t, cluster, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3}})
			putBehindGate(t, j)
			cluster.OnPropose = func(core.Command) { was = j.network.gate.Stats().Open }
			if say(j); was != open {
				t.Errorf("%s, %s: open is %v", c.Kind, way, was)
			}
		}
	}
}

// TestLease: an older copy of a guest that another node has had since gets no lease, and nor does a
// guest of which the cluster was told that it emits nothing; until the order changes.
func TestLease(t *testing.T) {
	until := time.Now().Add(time.Hour)
	leased := func(o core.Protection) *Job {
		j := newJob(t, &fakeCluster{}, o)
		j.node.Lease = func(core.State) time.Time { return until }
		return j
	}
	o := core.Protection{Order: core.Order{Domain: "g1", OnLoss: core.OnLossRestart}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Recovering}, Remarks: core.Remarks{ColdStart: true, NotStarted: true}}
	j := leased(o)
	if got := j.orders.lease(); !got.IsZero() {
		t.Errorf("an older copy: %v", got)
	}
	if j.orders.started.Store(3); j.orders.lease() != until {
		t.Error("the guest that was started here has none")
	}
	o = core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Generation: 3, Phase: core.Protected}}
	j = leased(o)
	if j.orders.lease() != until {
		t.Error("no lease for a guest of this host")
	}
	if j.reporter.fenceIfPromised(core.Command{Kind: core.MarkLost, Generation: 3, Stopped: true}); !j.orders.lease().IsZero() {
		t.Error("a lease for a guest that has ended")
	}
	o.Phase, o.Generation = core.Solo, 4
	if j.Update(core.State{}, o); j.orders.lease() != until {
		t.Error("no lease under the next order")
	}
	o.Primary, o.Generation = "h2", 5
	if j.Update(core.State{}, o); !j.orders.lease().IsZero() {
		t.Error("a lease for a guest of another host")
	}
}

// TestLeaveKeepsNoGate: nothing passes once this process has left the guest's network.
func TestLeaveKeepsNoGate(t *testing.T) {
	j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}})
	putBehindGate(t, j)
	g := j.network.gate
	j.network.Leave()
	if err := g.Extend(time.Now().Add(time.Hour)); !errors.Is(err, bufferqdisc.ErrCut) || j.network.gate != nil {
		t.Errorf("%v", err)
	}
}

// TestLeavesAcrossRestart: hamgr is restarted while a guest shuts down to be booted elsewhere. Its end is still taken for hamgr's wish, or
// nobody would boot it.
func TestLeavesAcrossRestart(t *testing.T) {
	for _, c := range []struct {
		mode          core.Mode
		moving, adopt bool
		want          protocol.Guest
	}{
		{core.ModeRestart, true, true, protocol.Left},
		{core.ModeRestart, false, true, protocol.Ended},
		{core.ModeRestart, true, false, protocol.Ended},
		{core.Buffer, true, true, protocol.Ended},
	} {
		o := core.Protection{Order: core.Order{Domain: "g1", Mode: c.mode}, Remarks: core.Remarks{Moving: c.moving}}
		j := New(&node.Node{Config: node.Config{Log: slog.New(slog.DiscardHandler)}}, core.State{}, o, c.adopt)
		if got := j.events.History().Attribute(protocol.Ended); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
