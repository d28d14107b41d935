package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

// newGuestWithSnapshots returns a stopped guest on a qcow2 image. Its snapshot "warm" has memory, and "cold" has none.
func newGuestWithSnapshots(t *testing.T) *stoppedGuest {
	g := newStoppedGuest(t)
	g.path = qemuimg.Create(t, t.TempDir(), qemuimg.Kinds["plain"]+"; for s in warm cold; do qemu-img snapshot -c $s disk.qcow2; done")
	g.define(strings.Replace(fileDisk(g.path), `"raw"`, `"qcow2"`, 1))
	g.a.node.Libvirt.Log = g.a.node.Log
	g.boot()
	g.takeSnapshot("warm")
	g.must(g.a.node.Libvirt.Destroy(t.Context(), "web1"))
	g.takeSnapshot("cold")
	return g
}

// takeSnapshot does so in libvirt's test driver, which leaves the image as it is.
func (b *bench) takeSnapshot(name string) {
	b.must(b.a.node.Libvirt.WithDomain(b.Context(), "web1", "take a snapshot of", func(d *libvirt.Domain) error {
		s, err := d.CreateSnapshotXML("<domainsnapshot><name>"+name+"</name></domainsnapshot>", 0)
		if err != nil {
			return err
		}
		return s.Free()
	}))
}

func (g *stoppedGuest) boot() { g.must(g.a.node.Libvirt.StartDomain(g.Context(), "web1", 0, nil)) }

// runSolo starts the guest, and suspends its replication as hamgr snapshot does.
func (g *stoppedGuest) runSolo() {
	g.boot()
	g.cluster.Do("web1", core.Command{Kind: core.Started})
	g.cluster.Edit("web1", func(p *core.Protection) { p.Alone = time.Now().Add(time.Hour) })
}

func (g *stoppedGuest) beginRevert(to string, start bool) {
	g.must(image.BeginRevert(g.Context(), g.a.node.Libvirt, image.Revert{Guest: "web1", Snapshot: to, Start: start}))
}

// changeSnapshot follows a change to its end.
func (g *stoppedGuest) changeSnapshot(action, name string, dryRun bool) (c apiv1.SnapshotChange, err error) {
	q := apiv1.SnapshotChangeRequest{Action: action, Name: name, DryRun: dryRun}
	check.Until(g, "the change ends", func() bool {
		c, err = g.a.ChangeSnapshot(g.Context(), "web1", "alice", q)
		q.ID = c.ID
		return c.ID == "" || c.Done || err != nil
	})
	return c, err
}

func wantFailure(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

// fakeChange is a snapshot.Change that calls work instead of libvirt.
type fakeChange struct {
	snapshot.Change
	work       func(action string) error
	freezes    bool
	lostMemory error
}

func (g *stoppedGuest) useChange(f fakeChange) {
	usual := changerOf
	g.Cleanup(func() { changerOf = usual })
	changerOf = func(c snapshot.Change) snapshotChanger {
		f.Change = c
		return f
	}
}

func (f fakeChange) Create(_ context.Context, whileFrozen func(func() error) error) (apiv1.GuestSnapshot, error) {
	take := func() error { return f.work(apiv1.SnapshotCreate) }
	if f.freezes {
		return f.Snapshot, whileFrozen(take)
	}
	return f.Snapshot, take()
}

func (f fakeChange) Revert(context.Context) (lostMemory, err error) {
	f.Progress(1, 2)
	return f.lostMemory, f.work(apiv1.SnapshotRevert)
}

func (f fakeChange) Delete(context.Context) error { return f.work(apiv1.SnapshotDelete) }

// runChange carries out a change that has been planned.
func (g *stoppedGuest) runChange(plan apiv1.SnapshotChange) (apiv1.SnapshotChange, error) {
	p := g.cluster.Guest("web1")
	job, err := g.a.snapshots.Start(g.Context(), jobs.Spec{Guest: "web1", Key: "web1"}, plan, func(ctx context.Context, job *snapshotJob) error {
		return g.a.runSnapshot(ctx, job, p, apiv1.SnapshotRequest{Freeze: apiv1.FreezeOff})
	})
	g.must(err)
	check.Receive(g, job.Done(), "the end of the change")
	return snapshotResult(g.Context(), job)
}

func TestSnapshotsOfAStoppedGuestAreChanged(t *testing.T) {
	g := newGuestWithSnapshots(t)
	for _, step := range []struct{ action, name, want string }{
		{apiv1.SnapshotCreate, "new", "cold new* warm"},
		{apiv1.SnapshotRevert, "cold", "cold* new warm"},
		{apiv1.SnapshotDelete, "new", "cold* warm"},
	} {
		c, err := g.changeSnapshot(step.action, step.name, false)
		if err != nil || !c.Done || c.Domain != "web1" || c.Node != "h1" || c.Snapshot.Name != step.name || c.Snapshot.Time.IsZero() {
			t.Fatalf("%s: got %+v and %v", step.action, c, err)
		}
		cause := step.action + " " + step.name + ", asked by alice"
		if !slices.ContainsFunc(g.cluster.State().Events, func(e core.Event) bool { return e.Kind == core.SnapshotRequested && e.Cause == cause }) {
			t.Errorf("got no event with the cause %q", cause)
		}

		list, err := g.a.GuestSnapshots(t.Context(), "web1", oldUUID)
		var names []string
		for _, s := range list.Snapshots {
			names = append(names, s.Name+map[bool]string{true: "*"}[s.Current])
		}
		if slices.Sort(names); strings.Join(names, " ") != step.want || list.Domain != "web1" || list.Node != "h1" || err != nil {
			t.Errorf("after %s: got %+v and %v, want %s", step.action, list, err, step.want)
		}
	}

	g.a.node.Libvirt = failingLibvirt(t)
	wantFailure(t, errorOf(g.a.GuestSnapshots(t.Context(), "web1", oldUUID)), virt.ErrClosed.Error())
}

func TestSnapshotIsChangedOnlyHereAndWithoutReplication(t *testing.T) {
	future := time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		primary         string
		phase           core.Phase
		alone           time.Time
		dryRun, allowed bool
	}{
		"off":                    {primary: "h1", phase: core.Off, allowed: true},
		"solo":                   {primary: "h1", phase: core.Solo, alone: future, allowed: true},
		"lost":                   {primary: "h1", phase: core.Lost, allowed: true},
		"a dry run":              {primary: "h2", phase: core.Protected, dryRun: true, allowed: true},
		"off elsewhere":          {primary: "h2", phase: core.Off},
		"about to be replicated": {primary: "h1", phase: core.Solo, alone: time.Now()},
		"still protected":        {primary: "h1", phase: core.Protected, alone: future},
	} {
		var p core.Protection
		p.Primary, p.Phase, p.Alone = c.primary, c.phase, c.alone
		if err := newAgent(t).checkSnapshotTime(p, apiv1.SnapshotChangeRequest{DryRun: c.dryRun}); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want it to be allowed: %t", name, err, c.allowed)
		}
	}
}

func TestRefusedChangeOfASnapshotStartsNoJob(t *testing.T) {
	for want, before := range map[string]func(*stoppedGuest){
		"must be off or solo": func(g *stoppedGuest) { g.cluster.Do("web1", core.Command{Kind: core.Start}) },
		"not a directory": func(g *stoppedGuest) {
			g.runSolo()
			g.must(os.WriteFile(filepath.Join(g.a.node.DiskDir, "newest"), nil, 0o600))
		},
		image.ErrReverting.Error(): func(g *stoppedGuest) { g.beginRevert("warm", false) },
		"already being moved":      func(g *stoppedGuest) { g.startMove(apiv1.DiskMoveRequest{Dir: "/pool"}) },
		"already has a snapshot":   func(g *stoppedGuest) { g.takeSnapshot("new") },
		core.ErrWrongPhase.Error(): func(g *stoppedGuest) {
			g.a.node.Cluster = refusingCluster{g.cluster, core.SnapshotRequested, func() error { return core.ErrWrongPhase }}
		},
		jobs.ErrClosed.Error(): func(g *stoppedGuest) { g.a.snapshots.Close() },
	} {
		t.Run(want, func(t *testing.T) {
			g := newGuestWithSnapshots(t)
			before(g)
			c, err := g.changeSnapshot(apiv1.SnapshotCreate, "new", false)
			if wantFailure(t, err, want); c.Merging || c.Done || len(g.a.snapshots.All()) > 0 {
				t.Errorf("got %+v, or a job", c)
			}
		})
	}
}

// startMove starts a move of two disks that never ends.
func (g *stoppedGuest) startMove(q apiv1.DiskMoveRequest) {
	state := move{target: moveTarget{request: q}, disks: []apiv1.MovedDisk{{Copied: 1, Total: 10}, {Copied: 2, Total: 20}}}
	g.must(errorOf(g.a.moves.Start(g.Context(), jobs.Spec{Guest: "web1", Key: "web1"}, state, func(ctx context.Context, _ *moveJob) error {
		<-ctx.Done()
		return nil
	})))
}

func TestOverlaysAreMergedBeforeASnapshotIsChanged(t *testing.T) {
	g := newGuestWithSnapshots(t)
	g.startMove(apiv1.DiskMoveRequest{Merge: true, Dir: "."})
	if c, err := g.changeSnapshot(apiv1.SnapshotCreate, "new", true); c.Merging || c.Snapshot.Name != "new" || err != nil {
		t.Errorf("got %+v and %v from a dry run, want the plan", c, err)
	}
	c, err := g.changeSnapshot(apiv1.SnapshotCreate, "new", false)
	if !c.Merging || c.Bytes != 3 || c.Total != 30 || err != nil || len(g.a.snapshots.All()) > 0 {
		t.Errorf("got %+v and %v, want the progress of the merge, and no job", c, err)
	}
}

func TestUnfinishedRevertCanBeRepeated(t *testing.T) {
	g := newGuestWithSnapshots(t)
	g.beginRevert("warm", false)
	g.must(errorOf(g.changeSnapshot(apiv1.SnapshotRevert, "cold", false)))
	if note, err := image.PendingRevert(g.a.node.Libvirt, "web1"); note != nil || err != nil {
		t.Errorf("got the note %+v and %v, want neither", note, err)
	}
}

func TestCompletedRevertExcusesNoCheck(t *testing.T) {
	g := newGuestWithSnapshots(t)
	g.beginRevert("cold", true)
	g.must(image.AcceptImages(t.Context(), g.a.node.Libvirt, "web1"))
	g.cluster.Edit("web1", func(p *core.Protection) { p.Copies = []string{"h3"} })
	wantFailure(t, errorOf(g.changeSnapshot(apiv1.SnapshotRevert, "cold", true)), "a duplicate is running")
}

func TestPlanOfASnapshot(t *testing.T) {
	restartMode := func(g *stoppedGuest) {
		g.runSolo()
		g.cluster.Edit("web1", func(p *core.Protection) { p.Mode = core.ModeRestart })
	}
	duplicate := func(g *stoppedGuest) {
		g.cluster.Edit("web1", func(p *core.Protection) { p.Copies = []string{"h3"} })
	}
	for name, c := range map[string]struct {
		before           func(*stoppedGuest)
		action, snapshot string
		memory, running  bool
		err              string
	}{
		"a stopped guest":            {action: apiv1.SnapshotCreate, snapshot: "new"},
		"a running guest":            {(*stoppedGuest).runSolo, apiv1.SnapshotCreate, "new", true, true, ""},
		"one that virsh has started": {(*stoppedGuest).boot, apiv1.SnapshotCreate, "new", true, true, ""},
		"a revert without memory":    {action: apiv1.SnapshotRevert, snapshot: "cold"},
		"a revert with memory":       {nil, apiv1.SnapshotRevert, "warm", true, true, ""},
		"a deletion with memory":     {nil, apiv1.SnapshotDelete, "warm", true, false, ""},
		"a deletion in restart mode": {restartMode, apiv1.SnapshotDelete, "cold", false, true, ""},
		"QEMU cannot be asked":       {before: restartMode, action: apiv1.SnapshotCreate, snapshot: "new", err: "virDomainQemuMonitorCommand"},
		"its disks are in doubt":     {before: duplicate, action: apiv1.SnapshotRevert, snapshot: "cold", err: "a duplicate is running"},
		"it is undefined":            {before: (*stoppedGuest).clear, action: apiv1.SnapshotRevert, err: virt.ErrNoDomain.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuestWithSnapshots(t)
			if c.before != nil {
				c.before(g)
			}
			got, err := g.changeSnapshot(c.action, c.snapshot, true)
			if wantFailure(t, err, c.err); got.Snapshot.Memory != c.memory || got.Running != c.running || len(g.a.snapshots.All()) > 0 {
				t.Errorf("got %+v, want no job, memory: %t, and a guest that runs afterwards: %t", got, c.memory, c.running)
			}
		})
	}
}

func TestSnapshotOfAGuestThatIsAwayIsPlanned(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	l.takeSnapshot("old")
	q := apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotDelete, Name: "old", DryRun: true}
	if c, err := l.a.ChangeSnapshot(t.Context(), "web1", "alice", q); c.Snapshot.Name != "old" || !c.Running || err != nil {
		t.Errorf("got %+v and %v, want a plan for a running guest", c, err)
	}

	l.away = true
	wantFailure(t, errorOf(l.a.ChangeSnapshot(t.Context(), "web1", "alice", q)), "ask h2 about web1: no route to host")
	l.a.node.Host = func(core.Node) hosts.Host {
		return hosts.Host{Definition: func(context.Context, string) (string, error) { return "<domain", nil }}
	}
	wantFailure(t, errorOf(l.a.ChangeSnapshot(t.Context(), "web1", "alice", q)), "XML syntax error")
}

func TestChangeOfASnapshotExcludesOtherWorkUntilItHasEnded(t *testing.T) {
	g, result := newStoppedGuest(t), make(chan error, 1)
	job, err := g.a.snapshots.Start(t.Context(), jobs.Spec{Guest: "web1", Key: "web1"}, apiv1.SnapshotChange{Bytes: 1},
		func(context.Context, *snapshotJob) error { return check.Receive(t, result, "the result") })
	g.must(err)
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	if c, err := snapshotResult(impatient, job); c.ID != job.ID || c.Bytes != 1 || c.Done || err != nil {
		t.Errorf("got %+v and %v, want the progress", c, err)
	}
	for _, err := range []error{
		g.grow(true, nil), errorOf(g.a.MoveDisks(t.Context(), "web1", apiv1.DiskMoveRequest{Merge: true})),
		errorOf(g.changeSnapshot(apiv1.SnapshotCreate, "new", true)),
		errorOf(g.a.Disks(t.Context(), "web1", &apiv1.DisksRequest{KeepOlder: true})),
	} {
		wantFailure(t, err, "a snapshot of web1 is being changed")
	}
	if !g.a.isMoving("web1") || g.a.isMoving("db1") {
		t.Error("a copy of web1 could begin, or none of another guest")
	}

	check.Send(t, result, os.ErrInvalid, "the result")
	check.Receive(t, job.Done(), "the end of the change")
	g.must(g.grow(true, nil))
	for id, want := range map[string]string{job.ID: os.ErrInvalid.Error(), "forgotten": "does not know the result"} {
		c, err := g.a.ChangeSnapshot(t.Context(), "web1", "alice", apiv1.SnapshotChangeRequest{ID: id})
		if wantFailure(t, err, want); c.Done {
			t.Errorf("got %+v, want a change that is not done", c)
		}
	}
}

func TestWhichChangesOfASnapshotStartTheGuest(t *testing.T) {
	for _, c := range []struct {
		action                        string
		solo, runsAfter, fails, start bool
	}{
		{action: apiv1.SnapshotRevert},
		{action: apiv1.SnapshotRevert, runsAfter: true, start: true},
		{action: apiv1.SnapshotRevert, runsAfter: true, fails: true},
		{action: apiv1.SnapshotRevert, solo: true, runsAfter: true, start: true},
		{action: apiv1.SnapshotRevert, solo: true, runsAfter: true, fails: true, start: true},
		{action: apiv1.SnapshotCreate, solo: true, runsAfter: true},
		{action: apiv1.SnapshotCreate, fails: true},
		{action: apiv1.SnapshotDelete, solo: true, runsAfter: true, fails: true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			g, done := newStoppedGuest(t), ""
			if c.solo {
				g.cluster.Do("web1", core.Command{Kind: core.Started})
			}
			g.a.node.Cluster = refusingCluster{g.cluster, core.Start, func() error {
				g.cluster.Do("web1", core.Command{Kind: core.Start}, core.Command{Kind: core.ShutDown, Cause: "no memory"})
				return nil
			}}
			g.useChange(fakeChange{work: func(action string) error {
				if done = action; c.solo {
					g.cluster.Do("web1", core.Command{Kind: core.ShutDown})
				}
				if g.cluster.Guest("web1").Spare.Complete {
					t.Error("the replica still counts as complete")
				}
				return map[bool]error{true: os.ErrInvalid}[c.fails]
			}})
			g.a.snapshotsSettled.Store(true)

			got, err := g.runChange(apiv1.SnapshotChange{Action: c.action, Running: c.runsAfter})
			if done != c.action || errors.Is(err, os.ErrInvalid) != c.fails || strings.Contains(fmt.Sprint(err), "did not start") != c.start {
				t.Errorf("got %v after the action %q", err, done)
			}
			if g.a.snapshotsSettled.Load() == c.fails || len(got.Warnings) > 0 {
				t.Errorf("got the warnings %q and settled = %t", got.Warnings, g.a.snapshotsSettled.Load())
			}
		})
	}
}

func TestSnapshotOfAStoppedGuestIsChangedOnlyOnceTheManagersKnow(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.node.Cluster = refusingCluster{g.cluster, core.SpareFound, func() error { return core.ErrWrongPhase }}
	g.useChange(fakeChange{work: func(string) error { return nil }})
	wantFailure(t, errorOf(g.runChange(apiv1.SnapshotChange{Action: apiv1.SnapshotDelete})), core.ErrWrongPhase.Error())
}

func TestRevertReportsItsProgressAndLostMemory(t *testing.T) {
	g := newStoppedGuest(t)
	g.useChange(fakeChange{work: func(string) error { return nil }, lostMemory: errors.New("another CPU")})
	c, err := g.runChange(apiv1.SnapshotChange{Action: apiv1.SnapshotRevert})
	if c.Bytes != 1 || c.Total != 2 || !strings.Contains(fmt.Sprint(c.Warnings), "without its memory: another CPU") || err != nil {
		t.Errorf("got %+v and %v", c, err)
	}
}

func TestExternalSnapshotIsTakenThroughTheGuestsJob(t *testing.T) {
	g := newStoppedGuest(t)
	g.runSolo()
	g.useChange(fakeChange{freezes: true, work: func(string) error { return os.ErrInvalid }})
	wantFailure(t, errorOf(g.runChange(apiv1.SnapshotChange{Action: apiv1.SnapshotCreate})), "web1 no longer runs on h1")

	g.a.newJob(g.cluster.State(), g.cluster.Guest("web1"), false)
	c, err := g.runChange(apiv1.SnapshotChange{Action: apiv1.SnapshotCreate})
	if !errors.Is(err, os.ErrInvalid) || c.Frozen || !strings.Contains(c.NotFrozen, "not requested") {
		t.Errorf("got %+v and %v, want libvirt's error, and why the guest was not frozen", c, err)
	}
}

// notingCluster notes the kinds of the commands that it accepts.
type notingCluster struct {
	*clustertest.Cluster
	accepted []core.Kind
	lags     bool // they do not reach this host's state
}

func (c *notingCluster) Propose(ctx context.Context, command core.Command) (err error) {
	if !c.lags {
		err = c.Cluster.Propose(ctx, command)
	}
	if err == nil {
		c.accepted = append(c.accepted, command.Kind)
	}
	return err
}

func TestRevertedGuestIsStartedOnceAndAwaited(t *testing.T) {
	type step = func(*stoppedGuest)
	do := func(kinds ...core.Kind) step {
		return func(g *stoppedGuest) {
			for _, kind := range kinds {
				g.cluster.Do("web1", core.Command{Kind: kind, Backup: "h3", Cause: "no memory"})
			}
		}
	}
	leader := func(err error) step { return func(g *stoppedGuest) { g.cluster.Fail(err) } }
	lag := func(g *stoppedGuest) { g.a.node.Cluster.(*notingCluster).lags = true }
	lostButRunning := func(g *stoppedGuest) { g.runSolo(); do(core.MarkLost)(g) }
	boot, restored := (*stoppedGuest).boot, do(core.Restored)
	for name, c := range map[string]struct {
		steps         []step // The first precedes the call, and the last ends it.
		accepted, err string
	}{
		"it is off":              {steps: []step{do(), boot, restored}, accepted: "[start]"},
		"it runs":                {steps: []step{(*stoppedGuest).runSolo}, accepted: "[]"},
		"its stop is not known":  {steps: []step{do(core.Started), do(core.ShutDown), boot, restored}, accepted: "[start]"},
		"its start is not known": {steps: []step{boot, do(core.Started)}, accepted: "[]"},
		"it is lost":             {steps: []step{do(core.Started, core.MarkLost), boot, restored}, accepted: "[restart]"},
		"it is lost, but runs":   {steps: []step{lostButRunning, restored}, accepted: "[restart]"},
		"it has left":            {steps: []step{do(core.MoveOff, core.MovedOff)}, accepted: "[]"},
		"there is no leader":     {steps: []step{leader(errors.New("no leader")), leader(nil), boot, restored}, accepted: "[start]"},
		"this host's state lags": {steps: []step{lag, do(core.Start), boot, restored}, accepted: "[start]"},
		"its start fails":        {[]step{do(), do(core.ShutDown)}, "[start]", "web1 did not start: no memory"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newStoppedGuest(t)
			cluster := &notingCluster{Cluster: g.cluster}
			g.a.node.Cluster = cluster
			synctest.Test(t, func(t *testing.T) {
				g.T = t
				c.steps[0](g)
				ended := make(chan error, 1)
				go func() { ended <- g.a.startReverted(t.Context(), "web1") }()
				for i, next := range c.steps[1:] {
					if time.Sleep(125 * time.Millisecond); len(ended) > 0 {
						t.Fatalf("got %v before step %d", check.Receive(t, ended, "the result"), i+1)
					}
					synctest.Wait()
					next(g)
				}
				wantFailure(t, check.Within(t, time.Second, ended, "the wait ends"), c.err)
			})
			if g.T = t; fmt.Sprint(cluster.accepted) != c.accepted {
				t.Errorf("got the commands %v, want %s", cluster.accepted, c.accepted)
			}
		})
	}
}

func TestRevertedGuestIsNotStartedWithoutLibvirt(t *testing.T) {
	g := newStoppedGuest(t)
	g.a.node.Libvirt = failingLibvirt(t)
	synctest.Test(t, func(t *testing.T) {
		wantFailure(t, g.a.startReverted(t.Context(), "web1"), "web1 does not run again yet")
	})
	if p := g.cluster.Guest("web1"); p.Phase != core.Off {
		t.Errorf("got the phase %s, want %s", p.Phase, core.Off)
	}
}

func TestInterruptedRevertIsSettled(t *testing.T) {
	do := func(commands ...core.Command) func(*stoppedGuest) {
		return func(g *stoppedGuest) { g.cluster.Do("web1", commands...) }
	}
	leave, unprotect := do(core.Command{Kind: core.MoveOff, Backup: "h3"}, core.Command{Kind: core.MovedOff}), do(core.Command{Kind: core.Unprotect})
	for name, c := range map[string]struct {
		snapshot      string
		start         bool
		then          func(*stoppedGuest)
		stays, starts bool
	}{
		"the guest was off":        {snapshot: "old"},
		"the guest was running":    {snapshot: "old", start: true, starts: true},
		"the guest is lost":        {snapshot: "old", start: true, then: do(core.Command{Kind: core.Started}, core.Command{Kind: core.MarkLost}), starts: true},
		"its snapshot is gone":     {snapshot: "deleted", start: true, stays: true, starts: true},
		"it cannot be completed":   {snapshot: "missing-image", start: true, stays: true, starts: true},
		"the guest is unprotected": {snapshot: "missing-image", start: true, then: unprotect, stays: true},
		"the guest is undefined":   {snapshot: "old", start: true, then: (*stoppedGuest).clear},
		"the guest has left":       {snapshot: "missing-image", start: true, then: leave},
	} {
		t.Run(name, func(t *testing.T) {
			g := newStoppedGuest(t)
			g.takeSnapshot("missing-image")
			g.must(os.Remove(g.path))
			g.define("")
			g.takeSnapshot("old")
			if g.beginRevert(c.snapshot, c.start); c.then != nil {
				c.then(g)
			}
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				failure := g.a.settleSnapshotsOnce(ctx)
				g.a.work.Wait()
				note, err := image.PendingRevert(g.a.node.Libvirt, "web1")
				check.Must(t, err)
				phase, pending := g.cluster.Guest("web1").Phase, note != nil && !note.Done
				if pending != c.stays || (failure != nil) != c.stays || (phase == core.Recovering) != c.starts {
					t.Errorf("got %v, the note %+v and the phase %s", failure, note, phase)
				}
			})
		})
	}
}

func TestInterruptedDeletionIsLookedForWhereItPreventsAReplica(t *testing.T) {
	for _, c := range []struct {
		primary string
		phase   core.Phase
		want    bool
	}{{"h1", core.Solo, true}, {"h1", core.Syncing, true}, {"h1", core.Protected, false}, {"h1", core.Off, false}, {"h2", core.Syncing, false}} {
		var p core.Protection
		p.Primary, p.Backup, p.Phase = c.primary, "h1", c.phase
		a := readyAgent(t, failingLibvirt(t))
		a.node.Libvirt.Images.Own = t.TempDir()
		a.node.Cluster = &clustertest.Stub{Current: core.State{Protections: map[string]core.Protection{"web1": p}}}
		if err := a.settleSnapshotsOnce(t.Context()); errors.Is(err, virt.ErrClosed) != c.want {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestSnapshotsAreSettledUntilThatSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}})
		log, records := captureLog(a), filepath.Join(a.node.Libvirt.Images.Own, "newest")
		want := func(when string, settled bool, warnings int) {
			t.Helper()
			time.Sleep(settleSnapshotsEvery * 9 / 4)
			synctest.Wait()
			if got := a.snapshotsSettled.Load(); got != settled || strings.Count(log.String(), "level=WARN") != warnings {
				t.Errorf("%s: got settled = %t and the log %q, want %t and %d warnings", when, got, log, settled, warnings)
			}
		}
		stopped, stop := context.WithCancel(t.Context())
		stop()
		a.told.Index = 1
		a.settleSnapshots(stopped)
		want("without a lease", false, 0)
		a.told.Index, a.node.Lease = 0, func(core.State) time.Time { return time.Now().Add(time.Second) }
		a.settleSnapshots(stopped)
		want("without the cluster's state", false, 0)

		a.told.Index = 1
		check.Must(t, os.WriteFile(records, nil, 0o600)) // It should be a directory.
		a.settleSnapshots(stopped)
		want("while the daemon stops", false, 0)

		a.work.Go(func() { a.settleSnapshots(t.Context()) })
		want("after several failures", false, 1)
		check.Must(t, os.Remove(records))
		want("after a success", true, 1)
		check.Must(t, os.WriteFile(records, nil, 0o600))
		want("without another change", true, 1)
	})
}

func TestReleaseDoesNotStartAHalfRevertedGuest(t *testing.T) {
	g := newStoppedGuest(t)
	g.beginRevert("deleted", true)
	wantFailure(t, Release(t.Context(), g.a.node.Libvirt, "web1", protocol.Change{}, true), "start it: ")
	if info, err := g.a.node.Libvirt.Inspect(t.Context(), "web1"); err != nil || info.Lives() {
		t.Errorf("got the state %q and %v, want a guest that is off", info.State, err)
	}
}

func TestOnlyARevertFollowsAnUnfinishedOne(t *testing.T) {
	g := newGuestWithSnapshots(t)
	g.beginRevert("cold", true)
	wantFailure(t, errorOf(g.changeSnapshot(apiv1.SnapshotDelete, "cold", true)), "cannot change the snapshots of web1")
	if c, err := g.changeSnapshot(apiv1.SnapshotRevert, "cold", true); err != nil || !c.Running {
		t.Errorf("got %+v and %v, want a revert that starts the guest, as the first would have", c, err)
	}
}

func TestReleaseStartsAGuestWhoseRecordIsUnreadable(t *testing.T) {
	g := newStoppedGuest(t)
	h := g.a.node.Libvirt
	h.Images.Own, h.Log = g.path, g.a.node.Log // not a directory
	g.must(Release(t.Context(), h, "web1", protocol.Change{}, true))
	if info, err := h.Inspect(t.Context(), "web1"); err != nil || !info.Lives() {
		t.Errorf("got the state %q and %v, want a running guest", info.State, err)
	}
}

func TestStartAfterAStuckRevertIsTriedOnce(t *testing.T) {
	g := newStoppedGuest(t)
	g.beginRevert("deleted", true)
	g.cluster.Edit("web1", func(p *core.Protection) { p.Refusals, p.RefusedAt = 1, p.Since.Add(-time.Hour) }) // an earlier sync
	starts := 0
	g.a.node.Cluster = refusingCluster{g.cluster, core.Start, func() error {
		starts++
		g.cluster.Do("web1", core.Command{Kind: core.Start}, core.Command{Kind: core.ShutDown, Cause: "it is half reverted"})
		return nil
	}}
	for range 2 {
		wantFailure(t, g.a.settleRevert(t.Context(), "web1"), "has not been completed")
		g.a.work.Wait()
	}
	if starts != 1 {
		t.Errorf("got %d starts, want one for the alarm", starts)
	}
}
