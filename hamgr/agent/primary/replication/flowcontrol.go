package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/storage"
)

// A guest that changes its memory faster than the link can carry it makes each checkpoint larger than the one before.
// Flow control breaks that cycle: after a checkpoint that will take long to send, the guest stays paused until the
// commit, and then runs for a slice of time that is short enough to keep the next checkpoint small.
//
// A checkpoint cannot be made smaller once it is taken, and one that exceeds pacing.MaxDelay costs the replica. So the
// guest must never run for long enough to produce one, neither during a commit nor in an epoch without output. These
// two limits assume that the next pages will not compress, and follow the rate that the linkMeter has measured.
//
// A checkpoint also has to fit into the memory that the backup host has counted for it. Epochs are shortened to keep it
// within that budget. Once a checkpoint has exceeded it, epochs grow only gradually, and the guest stays paused for as
// long as a commit alone would let it do so again. The first checkpoint of a burst borrows the host's free memory
// (storage.Replica.BorrowFrom).
//
// Short slices do not show whether a guest only rewrites the same pages, and would need no throttling. So a probe
// regularly lengthens them, until either the checkpoints approach a limit or the guest runs for as long as a transfer.

const (
	// transferTarget is the transfer time that flow control aims at. Output waits for about that long.
	transferTarget = 100 * time.Millisecond
	// throttleAbove is the expected transfer time above which the guest stays paused until the commit.
	throttleAbove = 300 * time.Millisecond
	// maxBacklog is the time in which the link must be able to carry a checkpoint and the next one.
	maxBacklog = 2 * time.Second
	// A guest may suddenly change its memory at burstRate bytes per second. The link must be able to carry the first
	// checkpoint of such a burst within burstTransfer.
	burstRate, burstTransfer = 3 << 30, pacing.MaxDelay - 500*time.Millisecond
	// burstGrowth is the factor by which a checkpoint must exceed the previous one to count as the start of a burst.
	burstGrowth = 4
	// minSlice is the shortest time for which a throttled guest runs.
	minSlice = 2 * time.Millisecond
	// largeCheckpoint is the size below which the time of a commit says more about latency than about bandwidth, in
	// bytes. A very slow link has a lower one; see flowControl.isLarge.
	largeCheckpoint = 1 << 20
	// assumedRate is the least rate of a link that has never been full: 1 Gbit/s, in bytes per second.
	assumedRate = 110 << 20
	// throttledAfter is how long throttling has to last before it is reported, and to have stopped before it is over.
	throttledAfter = 5 * time.Second
	// After a checkpoint has exceeded the budget, the limit for epochs grows by epochGrowth at most, until it reaches
	// gradualUpTo. One small checkpoint proves little, because the guest may have had no CPU time.
	epochGrowth, gradualUpTo = 1.25, time.Second
	// quietCheckpoints is how many checkpoints in a row must be far below the budget until it no longer pauses the guest.
	quietCheckpoints = 3
	// probeInterval is the time from the start of throttling, or from the end of a probe, to the next probe.
	probeInterval = 5 * time.Second
	// A probe aims at checkpoints that take probeAim of throttleAbove, and ends at probeEnd. budgetAim and budgetEnd
	// are the same for the budget, all of which a guest with a steady rate may use.
	probeAim, probeEnd, budgetAim, budgetEnd = 3.0 / 4, 2.0 / 3, 0.995, 0.99
	// If the rate varies, a probe leaves a margin of marginPerRise times its average rise over about riseSamples
	// checkpoints. maxMargin limits that, because a guest whose pages reach into the margin can stay throttled.
	marginPerRise, riseSamples, maxMargin = 10, 32, 0.2
)

// flowControl decides when a guest is throttled.
type flowControl struct {
	budget   int           // the size that checkpoints should stay below, in bytes; 0 if there is none
	longest  time.Duration // the longest epoch that the budget allows; 0 if the guest is far below it
	exceeded bool          // a checkpoint has exceeded the budget since the guest was last far below it
	calm     bool          // it has not been paused for a probeInterval, so that excess no longer pauses it
	paused   time.Time     // when it last stayed paused, or exceeded the budget
	quiet    int           // how many checkpoints in a row have been far below the budget
	took     time.Duration // the transfer time of the last checkpoint

	probing bool      // the slice of this epoch belongs to a probe
	probed  time.Time // when the guest last ran without a slice, or a probe ended
	// changed has the bytes per second of the last checkpoints. A probe goes by the highest, because the guest may have
	// had little CPU time in the others.
	changed [quietCheckpoints]float64
	rise    float64 // the average share by which that rate grows from one checkpoint to the next; a fall counts as 0

	diskBytes int // the disk writes that are committed with the last checkpoint, and so take a part of its time
	unsent    int // those of them that were still waiting for the link at its pause

	meter   *linkMeter // nil before the initial copy
	full    bool       // the meter has measured the link
	ceiling float64    // see linkMeter.ceiling

	rate     float64       // bytes of pages per second, before encoding; 0 until measured
	peak     float64       // the most bytes per second that the link has carried since it was last full, after encoding
	fastest  float64       // the highest peak of the session
	previous int           // the size of the last checkpoint that did not follow a slice, before encoding
	slice    time.Duration // how long the guest may run in this epoch; 0 if it is not throttled
	since    time.Time     // when the present period of throttling began
	last     time.Time     // when the guest was last throttled
}

// checkpointBudget returns the budget of a guest with so much memory.
func checkpointBudget(memory uint64) int { return int(storage.StageAllowance(memory)) }

// affordable returns how long the guest may run for its next checkpoint to take half of the budget, which leaves room
// for its rate to vary. It returns 0 if the last checkpoints were too small to matter.
func (f *flowControl) affordable(bytes int, ran time.Duration) (longest time.Duration) {
	if f.slice > 0 && !f.exceeded && bytes <= f.budget { // The link throttles this guest, and the budget must not add to that.
		return 0
	}
	if f.nearsBudget(bytes) || f.probing && f.exceeded {
		if bytes > f.budget {
			ran = f.busyTime(bytes, ran)
		}
		aim, rate := 0.5, float64(bytes)/ran.Seconds()
		if f.probing {
			aim, rate = budgetAim*f.probeShare(), max(rate, slices.Max(f.changed[:]), 1)
		}
		longest = max(timeFor(int(aim*float64(f.budget)), rate), minSlice)
	}
	if grown := time.Duration(float64(f.longest) * epochGrowth); f.exceeded && grown < gradualUpTo {
		return min(cmp.Or(longest, grown), grown)
	}
	return longest
}

// probeShare returns the share of the budget that a probe may fill. A checkpoint beyond the budget needs a loan, and
// costs the replica if the backup host cannot give one.
func (f *flowControl) probeShare() float64 { return 1 - min(marginPerRise*f.rise, maxMargin) }

// noteRate records the bytes per second that the guest has changed in an epoch.
func (f *flowControl) noteRate(rate float64) {
	rise := 0.0
	if last := f.changed[0]; rate > last {
		rise = min(rate/last-1, maxMargin) // One jump is a new load, and must soon be forgotten.
	}
	f.rise += (rise - f.rise) / riseSamples
	copy(f.changed[1:], f.changed[:])
	f.changed[0] = rate
}

// nearsBudget reports whether a checkpoint is large enough for the budget to matter.
func (f *flowControl) nearsBudget(bytes int) bool { return f.budget > 0 && bytes >= f.budget/8 }

// outgrowsBudget reports whether the guest would run for longer than it can afford during a transfer. Its rate
// alone does not show that, because a guest that rewrites the same pages stays within the budget however long it runs.
func (f *flowControl) outgrowsBudget(bytes int, ran, transfer time.Duration) bool {
	if f.quiet >= quietCheckpoints && !f.nearsBudget(bytes) {
		return false
	}
	longest := f.affordable(bytes, ran)
	return (f.exceeded && !f.calm || bytes > f.budget) && longest > 0 && transfer > longest
}

// transferTime estimates how long pages take to reach the backup host.
func (f *flowControl) transferTime(bytes int) time.Duration {
	return timeFor(bytes, cmp.Or(f.rate, min(f.plainRate(), assumedRate)))
}

// plainRate returns the rate for pages that do not compress.
func (f *flowControl) plainRate() float64 {
	rate := f.peak
	if !f.full {
		rate = max(rate, assumedRate)
	}
	return min(rate, cmp.Or(f.ceiling, rate))
}

// isLarge reports whether a checkpoint's size, and not the latency, decides how long its commit takes.
func (f *flowControl) isLarge(bytes int) bool {
	return bytes >= largeCheckpoint || timeFor(bytes, f.plainRate()) > throttleAbove
}

func timeFor(bytes int, rate float64) time.Duration {
	return time.Duration(float64(bytes) / rate * float64(time.Second))
}

// holds reports whether the guest must stay paused until a checkpoint of this size is committed. ran is how long the
// guest ran to produce it.
func (f *flowControl) holds(bytes int, ran time.Duration) bool {
	transfer := f.transferTime(bytes)
	if f.outgrowsBudget(bytes, ran, max(transfer, f.took)) { // Even a small checkpoint takes time to commit.
		return true
	}
	// Slices hardly shrink a checkpoint that consists of the writes in flight and their buffers, and consecutive pauses of
	// this length would add up to pacing.MaxDelay. The queue of its disk writes slows such a guest down.
	if bytes <= 2*f.unsent && min(f.took, f.transferTime(bytes+f.unsent)) >= pacing.Adjacent {
		return false
	}
	if (f.full || f.ceiling > 0) && f.slice == 0 && timeFor(bytes-f.previous, f.plainRate()) > f.safeBurst() {
		return true // A burst may just have begun, and on a slow link it would outlast even a small commit.
	}
	// Once it has begun, throttling continues until the link keeps up with the guest.
	return f.isLarge(bytes) && transfer > ran && (f.slice > 0 || transfer > throttleAbove) || f.backlog(bytes, ran) > 1
}

// backlog returns the share of maxBacklog that a checkpoint and the next one may need, if the guest runs during the
// commit.
func (f *flowControl) backlog(bytes int, ran time.Duration) float64 {
	transfer := max(f.transferTime(bytes), timeFor(bytes, f.plainRate())).Seconds()
	next := transfer * transfer / f.busyTime(bytes, ran).Seconds()
	return (transfer + next) / maxBacklog.Seconds()
}

// busyTime returns the time in which the guest has changed the pages of a checkpoint. If that is much larger than the
// previous one, a burst may have begun just before the end of the epoch.
func (f *flowControl) busyTime(bytes int, ran time.Duration) time.Duration {
	if bytes > burstGrowth*f.previous {
		ran = min(ran, timeFor(bytes, burstRate))
	}
	return max(ran, minSlice)
}

// longestBurst returns how long a busy guest with so much memory may run before its next checkpoint, or 0 for no limit.
func (f *flowControl) longestBurst(memory uint64) time.Duration {
	if float64(memory) <= f.plainRate()*burstTransfer.Seconds() {
		return 0
	}
	return f.safeBurst()
}

// safeBurst returns the length of a burst whose checkpoint the link can carry in time, with the slice after it.
func (f *flowControl) safeBurst() time.Duration {
	return max(timeFor(int(f.plainRate()*burstTransfer.Seconds()), burstRate)-minSlice, 2*minSlice)
}

// longestRun returns for how long an epoch may be extended, if the guest keeps changing its memory as it has.
func (f *flowControl) longestRun() time.Duration {
	if f.exceeded { // Each further excess would need a loan from the backup host.
		return min(f.longest, f.longestForLink())
	}
	return f.longestForLink()
}

func (f *flowControl) longestForLink() time.Duration {
	perSecond := max(f.transferTime(int(slices.Max(f.changed[:]))), time.Millisecond)
	if perSecond < maxBacklog*3/4 {
		return maxBacklog * time.Second / perSecond
	}
	// Long pauses with less than a second between them would share one pacing.MaxDelay.
	return 2 * throttleAbove * time.Second / perSecond
}

// followMeter takes over the rate of a link that has been full since the last call. Other traffic may have filled
// it, so a much quicker delivery restores the rate that it had before. That alone proves none, because a rate
// limiter lets short bursts pass at any speed.
func (f *flowControl) followMeter() {
	if f.meter == nil {
		return
	}
	f.fastest, f.ceiling = max(f.fastest, f.peak), f.meter.ceiling()
	if rate := f.meter.takeRate(); rate > 0 {
		f.peak, f.full = rate, true
	}
	if rate := f.meter.deliveryRate(); rate > 2*f.peak {
		f.peak = max(f.peak, min(rate, f.fastest))
	}
}

// carried records that the link has carried bytes within a time.
func (f *flowControl) carried(bytes uint64, took time.Duration) {
	f.followMeter()
	if bytes >= largeCheckpoint && took > 0 {
		f.peak = max(f.peak, float64(bytes)/took.Seconds())
	}
}

// committed takes the measurements of an epoch, and sets the slice of the next one.
func (f *flowControl) committed(now time.Time, bytes int, ran, transfer time.Duration, held bool) {
	if f.isLarge(bytes) && transfer > 0 {
		measured := float64(bytes+f.diskBytes) / transfer.Seconds()
		if f.rate == 0 || transfer > throttleAbove {
			f.rate = measured
		}
		f.rate += (measured - f.rate) / 4
	}

	sliced := f.slice > 0
	overBudget := f.nearsBudget(bytes) && f.outgrowsBudget(bytes, ran, transfer)
	f.advanceProbe(now, bytes, transfer, held)
	if held || bytes > f.budget {
		f.paused, f.exceeded = now, f.exceeded && !f.calm
	}
	f.calm = now.Sub(f.paused) > probeInterval
	f.slice, f.longest, f.took = 0, f.affordable(bytes, ran), transfer
	f.noteRate(float64(bytes) / ran.Seconds())
	f.exceeded = f.longest > 0 && (f.exceeded || bytes > f.budget)
	if f.quiet++; f.nearsBudget(bytes) {
		f.quiet = 0
	}
	if held {
		f.slice = f.nextSlice(bytes, ran, transfer)
	}
	if !sliced {
		f.previous = bytes
	}

	// A single short pause is only a precaution, which the operator need not hear of.
	long := transfer > throttleAbove || sliced && (transfer > transferTarget/2 || overBudget)
	if held && long && transfer > ran {
		if now.Sub(f.last) > throttledAfter+transfer {
			f.since = now
		}
		f.last = now
	}
}

// advanceProbe decides whether the next epoch belongs to a probe.
func (f *flowControl) advanceProbe(now time.Time, bytes int, transfer time.Duration, held bool) {
	if f.probing && !held && f.nearsBudget(bytes) { // The guest is busy, but a commit does not make it exceed its budget.
		f.exceeded = false
	}
	nearLimit := float64(transfer) >= probeEnd*float64(throttleAbove) ||
		f.budget > 0 && float64(bytes) >= budgetEnd*f.probeShare()*float64(f.budget)
	if f.slice == 0 || f.probing && nearLimit {
		f.probed = now
	}
	f.probing = held && now.Sub(f.probed) >= probeInterval
}

// nextSlice returns how long a guest may run after a commit for which it was paused.
func (f *flowControl) nextSlice(bytes int, ran, transfer time.Duration) time.Duration {
	target := float64(transferTarget)
	if f.probing {
		target = probeAim * float64(throttleAbove)
	}
	scale := min(target/float64(max(transfer, 1)), 2)
	if transfer <= ran { // The link keeps up, and a shorter epoch spares the guest the next such pause.
		scale = min(scale, 0.5/f.backlog(bytes, ran))
	}
	// Output waits for the whole slice, and ran can be seconds long after a stalled commit. A slow link shortens that
	// limit in proportion, because the guest may start a burst in any slice.
	longest := time.Duration(float64(throttleAbove) * min(f.plainRate()/assumedRate, 1))
	return max(min(time.Duration(float64(f.busyTime(bytes, ran))*scale), longest), minSlice)
}

// lasting reports whether the guest has been throttled for long enough to tell the operator.
func (f *flowControl) lasting(now time.Time) bool {
	return !f.last.IsZero() && f.last.Sub(f.since) >= throttledAfter && now.Sub(f.last) < throttledAfter
}
