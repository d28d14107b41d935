package apiv1

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guest := func(phase core.Phase, generation uint64, backup string) ProtectionStatus {
			return guests(phase, func(_ *Status, p *ProtectionStatus) {
				p.Generation, p.Backup, p.Reason, p.Stats = generation, backup, "no heartbeat from h1", &Stats{SyncPercent: 40}
				if generation > 1 {
					p.Refused = map[string]string{"h2": "its tmpfs is full"}
				}
			}).Protections[0]
		}

		for i, c := range []struct {
			now          ProtectionStatus
			free, pinned CopyState
			cause        string
		}{
			{guest(core.Syncing, 1, "h2"), Copying, Copying, ""},
			{guest(core.Protected, 1, "h2"), CopyDone, CopyDone, ""},
			{guest(core.Recovering, 2, ""), Copying, Copying, ""}, // it became protected between two polls
			{guest(core.Lost, 2, ""), CopyLost, CopyLost, "no heartbeat from h1"},
			{guest(core.Syncing, 3, "h3"), CopyNext, CopyFailed, "its tmpfs is full"},
			{guest(core.Solo, 2, ""), Copying, CopyFailed, "its tmpfs is full"},
		} {
			for pinned, want := range map[string]CopyState{"": c.free, "h2": c.pinned} {
				watch := WatchFirstCopy(core.Protection{
					Order: core.Order{Pinned: pinned}, Owner: core.Owner{Generation: 1, Backup: "h2"},
				})
				got := watch(c.now)
				if got.State != want || got.Cause != c.cause {
					t.Errorf("%d, pinned to %q: %+v, want %s", i, pinned, got, want)
				}
				if c.now.Phase != core.Solo || pinned != "" {
					continue
				}
				if time.Sleep(NextBackupWithin); watch(c.now).State != CopyFailed {
					t.Errorf("%d: nobody takes it, and it is not undone", i)
				}
			}
		}

		if p := WatchFirstCopy(core.Protection{Owner: core.Owner{Generation: 1}})(guest(core.Syncing, 1,
			"h2")).Percent; p != 40 {
			t.Errorf("got %v%%, want 40%%", p)
		}
	})
}
