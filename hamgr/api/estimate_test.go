package api

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestEstimateRepeatsTheLastSync(t *testing.T) {
	for name, c := range map[string]struct {
		took    time.Duration
		copied  uint64 // of the disks
		noSeed  bool
		want    int
		atLeast bool
	}{
		"a similar sync":    {took: 500 * time.Second, want: 500},
		"a larger one":      {took: 600 * time.Second, copied: 32 << 30, want: 400},
		"a much larger one": {took: time.Hour, copied: 1 << 40, want: 166, atLeast: true},
		"a much smaller":    {took: 500 * time.Second, noSeed: true, want: 2787, atLeast: true},
		"clocks differ":     {took: -time.Minute, want: 166, atLeast: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPlanWorld(t, core.Order{}, "web1")
			began := time.Now().Add(-2 * time.Hour)
			for _, cmd := range []core.Command{
				{Kind: core.GoSolo, Time: began}, {Kind: core.Assign, Backup: "h2", Time: began}, {Kind: core.Synced, Time: began.Add(c.took)},
			} {
				cmd.Domain, cmd.Generation = "web1", w.agreed.Protections["web1"].Generation
				w.must(t, cmd)
			}
			stats := w.nodes["h1"].agent.stats()
			stats["web1"] = apiv1.Stats{ReplicaDisk: 1 << 40, SyncLimit: 400 << 20, DiskCopied: c.copied}

			got := w.plan(t, apiv1.Work{Drain: "h2", NoSeed: c.noSeed})[0]
			if got.ExposedSeconds != c.want || got.ExposureAtLeast != c.atLeast {
				t.Errorf("got %+v, want %d s, and %v for a lower bound", got, c.want, c.atLeast)
			}
		})
	}
}
