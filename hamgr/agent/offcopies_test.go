package agent

import (
	"context"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestEachAttemptOfATransferStartsOnce(t *testing.T) {
	a, cluster := newAgent(t), clustertest.New(t, "h1", "h2")
	for name, hosts := range map[string][2]string{"mine": {"h1", "h2"}, "other": {"h2", "h1"}} {
		cluster.Protect(core.Order{Domain: name, UUID: name, Disks: true}, hosts[0], hosts[1])
		cluster.Do(name, core.Command{Kind: core.ShutDown})
	}
	started, end := make(chan core.Protection, 8), make(chan struct{})
	a.off.send = func(_ context.Context, _ *node.Node, p core.Protection, progress func(done, total uint64)) {
		progress(2, 3)
		started <- p
		select {
		case <-end:
		case <-t.Context().Done():
		}
	}
	wantNone := func(when string) {
		t.Helper()
		a.startOffCopies(t.Context(), cluster.State())
		a.work.Wait()
		stats := map[string]apiv1.Stats{}
		if a.off.addProgress(stats); len(started) > 0 || len(stats) > 0 {
			t.Fatalf("got %d attempts and %v %s, want none", len(started), stats, when)
		}
	}
	cluster.Do("other", core.Command{Kind: core.CopyOff, Backup: "h1"})
	wantNone("without a transfer from this host")

	for range 2 {
		cluster.Do("mine", core.Command{Kind: core.CopyOff, Backup: "h2"})
		a.startOffCopies(t.Context(), cluster.State())
		if p := check.Receive(t, started, "an attempt"); p.Generation != cluster.Guest("mine").Generation {
			t.Errorf("got an attempt in generation %d, want the current one", p.Generation)
		}
		stats := map[string]apiv1.Stats{}
		if a.off.addProgress(stats); stats["mine"].Seed.Percent != 66 {
			t.Errorf("got the progress %+v, want 66%%", stats["mine"].Seed)
		}

		cluster.Do("mine", core.Command{Kind: core.CopyOff, Backup: "h2"})
		a.startOffCopies(t.Context(), cluster.State()) // The previous attempt is still running.
		check.Send(t, end, struct{}{}, "the end of the attempt")
		check.Until(t, "the attempt ends", func() bool {
			_, running := a.off.progress.Load("mine")
			return !running
		})
		if len(started) > 0 {
			t.Fatal("got two attempts at once")
		}
		a.startOffCopies(t.Context(), cluster.State())
		check.Receive(t, started, "the next attempt")
		check.Send(t, end, struct{}{}, "its end")
		a.work.Wait()
		wantNone("after the attempt")
	}
}

func TestNeedsOfAGuestThatIsOff(t *testing.T) {
	b, cluster := newBench(t), clustertest.New(t, "h1", "h2")
	b.a.node.Cluster = cluster
	close(b.a.ready)
	b.define("")
	if _, err := b.a.Needs(t.Context(), "web1", false); err == nil {
		t.Error("got no error for a guest that is off and not protected")
	}
	cluster.Protect(core.Order{Domain: "web1", UUID: oldUUID}, "h1", "h2")
	cluster.Do("web1", core.Command{Kind: core.ShutDown})
	if got, err := b.a.Needs(t.Context(), "web1", false); err != nil || got.UUID != oldUUID {
		t.Errorf("got %+v and %v, want the needs of web1", got, err)
	}
}

func TestTransferWaitsForOtherUsersOfTheDisks(t *testing.T) {
	for name, occupy := range map[string]func(*stoppedGuest) (release func()){
		"a growth": func(g *stoppedGuest) func() {
			g.a.growingOff.Store(new("web1"))
			return func() { g.a.growingOff.Store(nil) }
		},
		"a job": func(g *stoppedGuest) func() {
			g.a.guests["web1"] = &primary.Job{}
			return func() { delete(g.a.guests, "web1") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			g, attempts := newStoppedGuest(t), 0
			g.a.off.send = func(context.Context, *node.Node, core.Protection, func(_, _ uint64)) { attempts++ }
			g.cluster.Do("web1", core.Command{Kind: core.CopyOff, Backup: "h3"})
			release := occupy(g)
			for want := range 2 {
				g.a.startOffCopies(t.Context(), g.cluster.State())
				if g.a.work.Wait(); attempts != want {
					t.Errorf("got %d attempts, want %d", attempts, want)
				}
				release()
			}
		})
	}
}

func TestTransferIsInTheStatisticsFromItsStart(t *testing.T) {
	g, started := newStoppedGuest(t), make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	defer g.a.work.Wait()
	defer stop()
	g.a.off.send = func(ctx context.Context, _ *node.Node, _ core.Protection, _ func(_, _ uint64)) {
		close(started)
		<-ctx.Done()
	}
	g.cluster.Do("web1", core.Command{Kind: core.CopyOff, Backup: "h3"})
	g.a.work.Go(func() { g.a.copyOffGuests(ctx) })
	check.Receive(t, started, "an attempt")
	if seed := g.a.Stats()["web1"].Seed; seed == nil || seed.Percent != 0 {
		t.Errorf("got the progress %+v, want 0%%", seed)
	}
}

func TestMovesOfStoppedGuestsLeaveTurnsForRunningOnes(t *testing.T) {
	a, cluster := newAgent(t), clustertest.New(t, "h1", "h2")
	guests := []string{"a", "b", "c", "d", "e"}
	for _, name := range guests {
		cluster.Protect(core.Order{Domain: name, UUID: name, Disks: true}, "h1", "h2")
		cluster.Do(name, core.Command{Kind: core.ShutDown})
		cluster.Do(name, core.Command{Kind: core.MoveOff, Backup: "h2"})
	}
	a.off.send = func(ctx context.Context, _ *node.Node, _ core.Protection, _ func(done, total uint64)) { <-ctx.Done() }
	started := map[string]apiv1.Stats{}
	for _, want := range []int{2, 4, 5} {
		ctx, end := context.WithCancel(t.Context())
		a.startOffCopies(ctx, cluster.State())
		a.startOffCopies(ctx, cluster.State())
		a.off.addProgress(started)
		end()
		a.work.Wait()
		if len(started) != want {
			t.Fatalf("got attempts for %d guests, want %d", len(started), want)
		}
	}
}
