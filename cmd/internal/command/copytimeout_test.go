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
	if got := runningCopies(s, ""); !maps.Equal(got, map[string]uint64{"syncing": 3, "migrating": 3}) {
		t.Errorf("got %v, want the sync and the migration", got)
	}
	if got := runningCopies(s, "handing over"); len(got) > 0 {
		t.Errorf("got %v, want no copies of other guests", got)
	}
}
