package replication

import (
	"time"
)

// A guest that changes its memory faster than the link can carry it makes each checkpoint larger than the one before.
// Flow control breaks that cycle: after a checkpoint that will take long to send, the guest stays paused until the
// commit, and then runs for a slice of time that is short enough to keep the next checkpoint small.

const (
	// transferTarget is the transfer time that flow control aims at. Output waits for about that long.
	transferTarget = 100 * time.Millisecond
	// throttleAbove is the expected transfer time above which the guest stays paused until the commit.
	throttleAbove = 300 * time.Millisecond
	// minSlice is the shortest time for which a throttled guest runs.
	minSlice = 2 * time.Millisecond
	// largeCheckpoint is the size below which the time of a commit says more about latency than about bandwidth, in
	// bytes.
	largeCheckpoint = 1 << 20
	// assumedRate is the rate until one has been measured: 1 Gbit/s, in bytes per second.
	assumedRate = 110 << 20
	// throttledAfter is how long throttling has to last before it is reported, and to have stopped before it is over.
	throttledAfter = 5 * time.Second
)

// flowControl decides when a guest is throttled.
type flowControl struct {
	rate  float64       // bytes of pages per second, before encoding; 0 until measured
	slice time.Duration // how long the guest may run in this epoch; 0 if it is not throttled
	since time.Time     // when the present period of throttling began
	last  time.Time     // when the guest was last throttled
}

// transferTime estimates how long pages take to reach the backup host.
func (f *flowControl) transferTime(bytes int) time.Duration {
	rate := f.rate
	if rate == 0 {
		rate = assumedRate
	}
	return time.Duration(float64(bytes) / rate * float64(time.Second))
}

// holds reports whether the guest must stay paused until a checkpoint of this size is committed. ran is how long the
// guest ran to produce it.
func (f *flowControl) holds(bytes int, ran time.Duration) bool {
	transfer := f.transferTime(bytes)
	if bytes < largeCheckpoint {
		return false
	}
	if f.slice > 0 { // Throttling continues until the link keeps up with the guest.
		return transfer > ran
	}
	return transfer > throttleAbove && transfer > ran
}

// committed takes the measurements of an epoch, and sets the slice of the next one.
func (f *flowControl) committed(now time.Time, bytes int, ran, transfer time.Duration, held bool) {
	if bytes >= largeCheckpoint && transfer > 0 {
		measured := float64(bytes) / transfer.Seconds()
		if f.rate == 0 || transfer > throttleAbove {
			f.rate = measured
		}
		f.rate += (measured - f.rate) / 4
	}
	if !held {
		f.slice = 0
		return
	}
	scale := min(float64(transferTarget)/float64(max(transfer, 1)), 2)
	// Output waits for the whole slice, and ran can be seconds long after a stalled commit.
	f.slice = min(max(time.Duration(float64(ran)*scale), minSlice), throttleAbove)
	if now.Sub(f.last) > throttledAfter+transfer {
		f.since = now
	}
	f.last = now
}

// lasting reports whether the guest has been throttled for long enough to tell the operator.
func (f *flowControl) lasting(now time.Time) bool {
	return !f.last.IsZero() && f.last.Sub(f.since) >= throttledAfter && now.Sub(f.last) < throttledAfter
}

// throttledCause is the text for status and the alarm.
const throttledCause = "it is being throttled because it changes its memory faster than the link to its backup host " +
	"can carry; use a faster link, or reduce its load"
