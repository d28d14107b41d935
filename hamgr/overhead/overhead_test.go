package overhead

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const epoch = 25 * time.Millisecond

func load(dirtyMiB, linkMiB uint64) apiv1.Load {
	return apiv1.Load{
		MemoryBytes: 8 << 30, VCPUs: 4, DirtyRate: new(dirtyMiB * mib), SyncLimit: 400 * mib,
		Backup: "h2", LinkRate: linkMiB * mib, RoundTrip: 200 * time.Microsecond,
	}
}

func TestPredict(t *testing.T) {
	for _, tc := range []struct {
		name string
		load apiv1.Load
		want apiv1.Estimate
	}{
		{"idle", load(0, 100), apiv1.Estimate{PauseMS: 5, LatencyMS: 5, SyncSeconds: 82}},
		{"busy", load(40, 100), apiv1.Estimate{LinkPercent: 40, PauseMS: 5, LatencyMS: 15, SyncSeconds: 82}},
		{"limited by sync_mib_per_s", load(300, 1000),
			apiv1.Estimate{LinkPercent: 30, PauseMS: 8, LatencyMS: 16, SyncSeconds: 21, SyncThrottled: true}},
		{"faster than the link", load(400, 100),
			apiv1.Estimate{LinkPercent: 400, PauseMS: 9, LatencyMS: 109, SyncSeconds: 82, SyncThrottled: true}},
	} {
		if got := Predict(tc.load, epoch); *got != tc.want {
			t.Errorf("%s: got %+v, want %+v", tc.name, *got, tc.want)
		}
	}
}

// TestRows checks the result column. No measurement may fail the check.
func TestRows(t *testing.T) {
	noDirtyRate := load(0, 100)
	noDirtyRate.DirtyRate = nil
	for _, tc := range []struct {
		name string
		load apiv1.Load
		want []string
	}{
		{"idle", load(0, 100), []string{"ok", "ok", "ok", "ok"}},
		{"close to the limit", load(80, 100), []string{"ok", "ok", "warning", "warning"}},
		{"faster than the link", load(400, 100), []string{"ok", "ok", "warning", "warning"}},
		{"no dirty rate", noDirtyRate, []string{"unknown", "ok", "unknown"}},
		{"no link", load(1, 0), []string{"ok", "unknown", "unknown"}},
	} {
		rows := Rows(tc.load, epoch)
		var got []string
		for _, row := range rows {
			switch {
			case !row.OK:
				got = append(got, "failed")
			case row.Unknown:
				got = append(got, "unknown")
			case row.Advice != "":
				got = append(got, "warning")
			default:
				got = append(got, "ok")
			}
		}
		if !slices.Equal(got, tc.want) || rows[2].Overhead == nil {
			t.Errorf("%s: got %v with the figures %v, want %v with figures", tc.name, got, rows[2].Overhead, tc.want)
		}
	}
}

func ExampleRows() {
	for _, row := range Rows(load(40, 100), epoch) {
		fmt.Printf("%s: %s\n", row.Name, row.Detail)
	}
	// Output:
	// dirty rate: it changes 40 MiB of memory per second
	// link: 100.0 MiB/s (839 Mbit/s) to h2, with a round trip of 0.2 ms
	// overhead: it needs 40% of the link before compression; the added latency is about 11 ms for the link plus the checkpoint pause, which hamgr status shows once the guest is protected
	// initial sync: one pass over its memory takes up to 1m22s, plus the time for its disks
}
