// Package overhead predicts what protecting a guest will cost, from its dirty rate and the link to its backup host.
// It does no I/O.
package overhead

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// The assumed pause of a checkpoint, in milliseconds. The real one depends on the host and on the guest's devices, and
// cannot be measured before the guest is protected. These figures therefore only appear in apiv1.Estimate.
const (
	pauseBase    = 4.0  // stopping the guest, saving its devices and resuming it
	pausePerGiB  = 0.05 // scanning the dirty bitmap
	pausePerVCPU = 0.1
	pausePerMiB  = 0.4 // copying the dirty pages
)

const (
	// throttledLatency is the transfer time that flow control aims at, in milliseconds.
	throttledLatency = 100
	// busyLink is the share of the link above which a burst is likely to cause throttling, in percent.
	busyLink = 50
	mib      = 1 << 20
)

// Predict returns the estimate for checkpoints at the given interval, or nil if a measurement is missing.
func Predict(load apiv1.Load, epoch time.Duration) *apiv1.Estimate {
	if load.DirtyRate == nil || load.LinkRate == 0 {
		return nil
	}
	dirty, link := float64(*load.DirtyRate), float64(load.LinkRate)
	checkpoint, transfer := checkpointSize(load, epoch)
	pause := pauseBase + pausePerGiB*float64(load.MemoryBytes>>30) + pausePerVCPU*float64(load.VCPUs) +
		pausePerMiB*checkpoint/mib
	syncRate := min(link, float64(cmp.Or(load.SyncLimit, load.LinkRate)))
	return &apiv1.Estimate{
		LinkPercent: math.Ceil(100 * dirty / link),
		PauseMS:     math.Round(pause),
		LatencyMS:   math.Round(pause + transfer),
		SyncSeconds: math.Ceil(float64(load.MemoryBytes) / syncRate),
		// QEMU throttles a guest that dirties more than half of what a pass sends.
		SyncThrottled: dirty > syncRate/2,
	}
}

// checkpointSize returns the bytes of a checkpoint, and the milliseconds from its pause to its commit.
func checkpointSize(load apiv1.Load, epoch time.Duration) (bytes, transfer float64) {
	dirty, link := float64(*load.DirtyRate), float64(load.LinkRate)
	bytes = dirty * epoch.Seconds()
	if dirty > link { // Flow control sizes the checkpoints.
		bytes = link * throttledLatency / 1000
	}
	return bytes, 1000 * (bytes/link + load.RoundTrip.Seconds())
}

// Rows returns the results that hamgr check prints. None of them is a failure, because a busy guest on a slow link can
// still be protected. The row "overhead" carries all figures.
func Rows(load apiv1.Load, epoch time.Duration) []apiv1.CheckResult {
	estimate := Predict(load, epoch)
	summary := overheadRow(load, epoch, estimate)
	summary.Overhead = &apiv1.Overhead{Load: load, Estimate: estimate}
	rows := []apiv1.CheckResult{dirtyRow(load), linkRow(load), summary}
	if estimate != nil {
		rows = append(rows, syncRow(estimate))
	}
	return rows
}

func unknown(name, reason string) apiv1.CheckResult {
	return apiv1.CheckResult{Name: name, OK: true, Unknown: true, Detail: reason}
}

func dirtyRow(load apiv1.Load) apiv1.CheckResult {
	if load.DirtyRate == nil {
		return unknown("dirty rate", "could not be measured: "+load.DirtyError)
	}
	amount := "less than 1"
	if *load.DirtyRate >= mib {
		amount = fmt.Sprint(*load.DirtyRate / mib)
	}
	return apiv1.CheckResult{Name: "dirty rate", OK: true, Detail: "it changes " + amount + " MiB of memory per second"}
}

func linkRow(load apiv1.Load) apiv1.CheckResult {
	if load.LinkRate == 0 {
		return unknown("link", "could not be measured: "+load.LinkError)
	}
	rate := float64(load.LinkRate)
	return apiv1.CheckResult{Name: "link", OK: true, Detail: fmt.Sprintf(
		"%.1f MiB/s (%.0f Mbit/s) to %s, with a round trip of %.1f ms",
		rate/mib, rate*8/1e6, load.Backup, 1000*load.RoundTrip.Seconds())}
}

func overheadRow(load apiv1.Load, epoch time.Duration, e *apiv1.Estimate) apiv1.CheckResult {
	if e == nil {
		return unknown("overhead", "cannot be predicted without both measurements")
	}
	row := apiv1.CheckResult{Name: "overhead", OK: true}
	if e.LinkPercent > 100 {
		row.Detail = fmt.Sprintf("it needs %.1f times the link's bandwidth, so it would be throttled to roughly "+
			"%.0f%% of its speed, unless its changes compress well", e.LinkPercent/100, math.Ceil(1e4/e.LinkPercent))
		row.Advice = "use a faster link, or protect it with --mode restart"
		return row
	}
	_, transfer := checkpointSize(load, epoch)
	row.Detail = fmt.Sprintf("it needs %.0f%% of the link before compression; the added latency is about %.0f ms for "+
		"the link plus the checkpoint pause, which hamgr status shows once the guest is protected",
		max(e.LinkPercent, 1), math.Ceil(transfer))
	if e.LinkPercent > busyLink {
		row.Advice = "consider a faster link, because it would be throttled during bursts"
	}
	return row
}

func syncRow(e *apiv1.Estimate) apiv1.CheckResult {
	row := apiv1.CheckResult{Name: "initial sync", OK: true}
	row.Detail = fmt.Sprintf("one pass over its memory takes up to %v, plus the time for its disks",
		time.Duration(e.SyncSeconds)*time.Second)
	if e.SyncThrottled {
		row.Detail += "; it would be throttled until the sync catches up"
		row.Advice = "protect it when it is less busy"
	}
	return row
}
