package command

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestDefaultTimeoutFollowsTheCopy(t *testing.T) {
	const limit = 10 * time.Minute
	for name, c := range map[string]struct {
		generation func(elapsed time.Duration) uint64 // 0 if nothing is being copied
		want       time.Duration
	}{
		"no copy":           {func(time.Duration) uint64 { return 0 }, limit},
		"44 minutes":        {func(d time.Duration) uint64 { return uint64(max(0, 1-d/(44*time.Minute))) }, 6 * limit},
		"repeated attempts": {func(d time.Duration) uint64 { return uint64(d / time.Minute) }, 2 * limit},
		"endless":           {func(time.Duration) uint64 { return 1 }, maxCopyWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := whileCopying(t.Context(), limit, nil, func(context.Context) map[string]uint64 {
				if generation := c.generation(time.Since(began)); generation > 0 {
					return map[string]uint64{"g1": generation}
				}
				return nil
			})
			defer cancel()
			<-ctx.Done()
			if took := time.Since(began); took != c.want || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				t.Errorf("%s: got %v after %v, want a timeout after %v", name, context.Cause(ctx), took, c.want)
			}
		})
	}
}

func TestChosenTimeoutIsNotExtended(t *testing.T) {
	a := &App{running: &cobra.Command{Use: "protect"}}
	a.running.Flags().Duration("timeout", time.Minute, "")
	before := a.usesDefaultTimeout()
	check.Must(t, a.running.Flags().Set("timeout", "1m"))
	if !before || a.usesDefaultTimeout() {
		t.Errorf("got %v without the flag and %v with it, want true and false", before, a.usesDefaultTimeout())
	}
}

func TestRunningCopies(t *testing.T) {
	var s apiv1.Status
	add := func(name string, mode core.Mode, phase core.Phase, moving bool) {
		var p apiv1.ProtectionStatus
		p.Domain, p.Mode, p.Phase, p.Moving, p.Generation = name, mode, phase, moving, 3
		s.Protections = append(s.Protections, p)
	}
	add("syncing", core.Buffer, core.Syncing, false)
	add("migrating", core.ModeRestart, core.Protected, true)
	add("handing over", core.Buffer, core.Protected, true)
	if got := RunningCopies(s, ""); !maps.Equal(got, map[string]uint64{"syncing": 3, "migrating": 3}) {
		t.Errorf("got %v, want the sync and the migration", got)
	}
	if got := RunningCopies(s, "handing over"); len(got) > 0 {
		t.Errorf("got %v, want no copies of other guests", got)
	}
}

// The seed is complete, but the guest gets no turn, or its next host has become unsuitable.
func TestFinishedSeedDoesNotExtendTheTimeout(t *testing.T) {
	s := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Seed = core.SeedState{Host: "h3", Ready: true} })
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := whileCopying(t.Context(), 10*time.Minute, nil, func(context.Context) map[string]uint64 {
			return RunningCopies(s, "")
		})
		defer cancel()
		if <-ctx.Done(); time.Since(began) > time.Hour {
			t.Errorf("the timeout of ten minutes has ended after %v", time.Since(began))
		}
	})
}

func TestOnlyProgressExtendsTheTimeout(t *testing.T) {
	const limit = 10 * time.Minute
	syncing := func(p *apiv1.ProtectionStatus, percent int) { p.Phase, p.Stats.SyncPercent = core.Syncing, percent }
	migrating := func(p *apiv1.ProtectionStatus) { p.Mode, p.Moving = core.ModeRestart, true }
	for name, c := range map[string]struct {
		change func(p *apiv1.ProtectionStatus, step int) // step counts the limits
		want   time.Duration
	}{
		"a sync advances": {func(p *apiv1.ProtectionStatus, step int) { syncing(p, step) }, maxCopyWait},
		"a sync stalls":   {func(p *apiv1.ProtectionStatus, _ int) { syncing(p, 40) }, 4 * limit},
		"a sync of 32 TiB stalls": {func(p *apiv1.ProtectionStatus, _ int) {
			syncing(p, 40)
			p.Stats.ReplicaDisk = 32 << 40
		}, 17 * limit},
		"syncs keep failing": {func(p *apiv1.ProtectionStatus, step int) {
			syncing(p, step)
			p.Generation = uint64(2 * step)
		}, 5 * limit},
		"a seed advances": {func(p *apiv1.ProtectionStatus, step int) {
			p.Seed.Host, p.Stats.Seed = "h3", &apiv1.SeedProgress{Percent: step}
		}, maxCopyWait},
		"a seed stalls while the guest writes": {func(p *apiv1.ProtectionStatus, step int) {
			p.Seed.Host, p.Stats.ReplicaDisk = "h3", uint64(step)
		}, 4 * limit},
		"a sync follows a seed": {func(p *apiv1.ProtectionStatus, step int) {
			switch step {
			case 1:
				p.Seed.Host = "h3"
			case 2:
				p.Phase, p.Generation = core.Syncing, 3
			}
		}, 4 * limit},
		"a live migration runs": {func(p *apiv1.ProtectionStatus, _ int) { migrating(p) }, maxCopyWait},
		"moves keep failing": {func(p *apiv1.ProtectionStatus, _ int) {
			migrating(p)
			p.MoveFailedAt = time.Now()
		}, limit},
		"its daemon has stopped": {func(p *apiv1.ProtectionStatus, _ int) {
			migrating(p)
			p.Stats = nil
		}, limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			progress := copyProgress{began: began, guests: map[string]*guestProgress{}}
			ctx, cancel := whileCopying(t.Context(), limit, nil, func(context.Context) map[string]uint64 {
				return progress.advancing(commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { c.change(p, int(time.Since(began)/limit)) }), "")
			})
			defer cancel()
			<-ctx.Done()
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: got a timeout after %v, want %v", name, took, c.want)
			}
		})
	}
}

func TestOnlyARunningSeedIsACopy(t *testing.T) {
	for seed, want := range map[core.SeedState]int{
		{}: 0, {Host: "h3"}: 1, {Host: "h3", Ready: true}: 0, {Host: "h3", Problem: "it is full"}: 0,
	} {
		s := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Seed = seed })
		progress := copyProgress{guests: map[string]*guestProgress{}}
		if got := progress.advancing(s, "web1"); len(got) != want {
			t.Errorf("%+v: got the copies %v, want %d", seed, got, want)
		}
	}
}
