//go:build soak

package testbed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// TestSyncConverges protects a guest that rewrites its memory at four times the rate of its link. The guest is
// throttled until the sync is complete. It regains its speed both after the sync and after a crash of the daemon.
func TestSyncConverges(t *testing.T) {
	b := own(t, Options{Hosts: 3}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 192))
	must(t, b.LimitLink(t.Context(), "h1", "50mbit"))
	_, err := b.Memory(t.Context(), "/dirty?pages_per_s=6100&mb=32")
	must(t, err)
	full := rewriteRate(t, b)
	wantPrediction(t, b, full*4096, 50e6/8)
	wantFullSpeed := func(when string) {
		t.Helper()
		until(t, b, func() error {
			got := rewriteRate(t, b)
			t.Logf("%s: %.0f pages/s, %.0f before", when, got, full)
			if got < full/2 {
				return fmt.Errorf("%s: got %.0f pages/s, want about %.0f", when, got, full)
			}
			return nil
		})
	}
	awaitStatus := func(what string, ok func(*apiv1.ProtectionStatus) bool) {
		t.Helper()
		began := time.Now()
		_, err := b.WaitStatus(t.Context(), "h3", 6*time.Minute, what, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Stats != nil && ok(g)
		})
		must(t, err)
		t.Logf("%s after %v", what, time.Since(began).Round(time.Second))
	}

	tell(t, b, "h1", "protect", "g1", "--wait=false")
	awaitStatus("g1 is throttled by 60%", func(g *apiv1.ProtectionStatus) bool { return g.Stats.SyncThrottle >= 60 })
	if text := order(t, b, "h3", "status"); !strings.Contains(text, "guest throttled by") {
		t.Errorf("got this status, want it to show the throttle:\n%s", text)
	}
	// The status of the next migration reveals whether the throttle has survived the crash.
	before := await(t, b, "g1", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil }).Protections[0]
	kill(t, b, "h1", agent)
	awaitStatus("a new sync runs unthrottled", func(g *apiv1.ProtectionStatus) bool {
		return g.Generation > before.Generation && g.Stats.SyncPercent > 5 && g.Stats.SyncThrottle == 0
	})
	awaitStatus("g1 is protected", func(g *apiv1.ProtectionStatus) bool {
		return g.Phase == core.Protected && g.Stats.SyncThrottle == 0
	})

	// Without the limit, flow control lets the guest run freely, too.
	must(t, b.LimitLink(t.Context(), "h1", ""))
	wantFullSpeed("protected")
	_, err = b.Memory(t.Context(), "/dirty?pages_per_s=0")
	must(t, err)
	c := startClient(t, b)
	moveAndCompareMemory(t, b)
	waitAnswers(t, c, 20)
	verdict(t, c)
}

// wantPrediction checks that hamgr check measures the given rates, in bytes per second, and predicts throttling.
func wantPrediction(t *testing.T, b *Bed, dirty, link float64) {
	t.Helper()
	t.Log("\n" + order(t, b, "h3", "check", "g1"))
	var rows []apiv1.CheckResult
	must(t, b.json(t.Context(), &rows, "h3", "check", "g1", "-o", "json"))
	i := slices.IndexFunc(rows, func(r apiv1.CheckResult) bool { return r.Name == "overhead" && !r.Unknown })
	if i < 0 {
		t.Fatalf("got %+v, want a predicted overhead", rows)
	}
	load, estimate := rows[i].Overhead.Load, rows[i].Overhead.Estimate
	if got := float64(*load.DirtyRate); got < dirty/2 || got > dirty*2 {
		t.Errorf("got a dirty rate of %.0f bytes per second, want about %.0f", got, dirty)
	}
	if got := float64(load.LinkRate); got < 0.7*link || got > 1.1*link {
		t.Errorf("got a link of %.0f bytes per second, want about %.0f", got, link)
	}
	if estimate.LinkPercent <= 100 || !estimate.SyncThrottled {
		t.Errorf("got %+v, want throttling to be predicted", *estimate)
	}
}

// rewriteRate measures how many pages g1 rewrites per second.
func rewriteRate(t *testing.T, b *Bed) float64 {
	t.Helper()
	var before, after struct{ Memory server.MemoryState }
	began := time.Now()
	must(t, b.ask(t.Context(), guestAddr, "/state", &before))
	time.Sleep(3 * time.Second)
	must(t, b.ask(t.Context(), guestAddr, "/state", &after))
	return float64(after.Memory.Rewritten-before.Memory.Rewritten) / time.Since(began).Seconds()
}
