package api

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestEstimateRepeatsTheLastSync(t *testing.T) {
	for name, c := range map[string]struct {
		took    time.Duration
		copied  uint64 // of the disks
		method  apiv1.ResyncMethod
		limit   uint64
		noSeed  bool
		want    int
		atLeast bool
	}{
		"a similar sync":    {took: 500 * time.Second, want: 500},
		"a larger one":      {took: 600 * time.Second, copied: 32 << 30, want: 400},
		"a much larger one": {took: time.Hour, copied: 1 << 40, want: 166, atLeast: true},
		"a much smaller":    {took: 500 * time.Second, noSeed: true, want: 2787, atLeast: true},
		"a bitmap resync":   {took: 500 * time.Second, method: apiv1.ResyncBitmap, want: 500},
		"a comparison":      {took: time.Hour, method: apiv1.ResyncChecksum, want: 166, atLeast: true},
		"no real limit":     {limit: 100000 << 20, noSeed: true, want: 1090, atLeast: true},
		"clocks differ":     {took: -time.Minute, want: 166, atLeast: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPlanWorld(t, core.Order{}, "web1")
			began := time.Now().Add(-2 * time.Hour)
			for _, cmd := range []core.Command{
				{Kind: core.GoSolo, Time: began},
				{Kind: core.Assign, Backup: "h2", Time: began},
				{Kind: core.Synced, Time: began.Add(c.took)},
			} {
				cmd.Domain, cmd.Generation = "web1", w.agreed.Protections["web1"].Generation
				w.must(t, cmd)
			}
			stats := w.nodes["h1"].agent.stats()
			stats["web1"] = apiv1.Stats{
				ReplicaDisk: 1 << 40, SyncLimit: cmp.Or(c.limit, 400<<20), DiskCopied: c.copied,
				Resync: &apiv1.Resync{Method: c.method},
			}

			got := w.plan(t, apiv1.Work{Drain: "h2", NoSeed: c.noSeed})[0]
			if got.ExposedSeconds != c.want || got.ExposureAtLeast != c.atLeast {
				t.Errorf("got %+v, want %d s, and %v for a lower bound", got, c.want, c.atLeast)
			}
		})
	}
}

func TestOnlyTheSyncOfTheCurrentReplicaCounts(t *testing.T) {
	for name, c := range map[string]struct {
		kinds []core.Kind // one second apart
		want  string
	}{
		"the first sync":        {[]core.Kind{core.Protect, core.Suspended, core.Synced, core.Resumed}, "map[web1:2s]"},
		"a later sync":          {[]core.Kind{core.Protect, core.Synced, core.Assign, core.Synced}, "map[web1:1s]"},
		"a running sync":        {[]core.Kind{core.Protect, core.Synced, core.Assign, core.Suspended}, "map[]"},
		"its start is unknown":  {[]core.Kind{core.Synced}, "map[]"},
		"a sync without a host": {[]core.Kind{core.Assign, core.Synced, core.Synced}, "map[web1:1s]"},
	} {
		var st core.State
		for i, kind := range c.kinds {
			st.Events = append(st.Events, core.Event{Kind: kind, Domain: "web1", Time: time.Unix(int64(i), 0)})
		}
		if got := fmt.Sprint(lastSyncs(st)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestOneUnmeasuredSyncMakesALowerBound(t *testing.T) {
	p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{ReplicaDisk: 1 << 40}}
	p.Memory = 1 << 30
	w := planning{
		guests: map[string]apiv1.ProtectionStatus{"web1": p}, syncs: map[string]time.Duration{"web1": time.Minute},
		previews: map[string]preview{"web1": {MovePreview: apiv1.MovePreview{OwnImages: true}}},
	}
	plan := core.GuestPlan{Domain: "web1", From: "h1", Copies: []core.PlannedCopy{{Host: "h1"}, {Host: "h3"}}}
	w.addCosts(&plan)
	if !plan.ExposureAtLeast || !plan.Copies[0].Disks || plan.Copies[1].Disks {
		t.Errorf("got %+v, want a lower bound, and the disks to be copied only to h1", plan)
	}
}

func TestGuestThatGetsNoReplicaHasNoEstimate(t *testing.T) {
	p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{SyncLimit: 400 << 20}}
	p.Memory = 64 << 30
	w := planning{guests: map[string]apiv1.ProtectionStatus{"web1": p}}
	plan := core.GuestPlan{Domain: "web1", NoReplica: "no host", Copies: []core.PlannedCopy{{Host: "h3"}}}

	w.addCosts(&plan)
	if plan.ExposedSeconds != 0 {
		t.Errorf("got %d s without a replica, want no estimate", plan.ExposedSeconds)
	}
}
