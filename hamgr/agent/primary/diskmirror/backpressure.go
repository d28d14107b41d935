package diskmirror

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

// A guest has to wait if it writes faster than the link can carry, than the backup host can commit, or than its device
// can flush (credit.go). This file keeps those waits short.

const (
	minQueued     = 128 << 10
	initialQueued = 2 << 20
	maxQueued     = 16 << 20
	// drainTarget is how long the link should need for a full queue. Every commit waits for that long.
	drainTarget = 250 * time.Millisecond
	// windowKept is how long a large window outlasts its last measurement. The link may have become slower or shared
	// since, and a guest fills the window at once.
	windowKept = 2 * time.Second
	// maxBlocked is how long a write may wait. It exceeds pacing.MaxDelay, because writes continue without the
	// managers.
	maxBlocked = 4 * time.Second
	// widening is the factor by which queue.widen enlarges the window.
	widening = 4
)

// window is the capacity of the queue in bytes, between minQueued and maxQueued. It follows the speed of the link.
type window int

// part returns how many bytes are sent at once. Writes that wait for space continue after each part.
func (w window) part() int { return int(w) / 8 }

// adjust records that sending some of the queued bytes has taken a certain time. A queue that is mostly empty says
// nothing about the link, because the socket's buffer absorbs it.
func (w *window) adjust(queued, sent int, took time.Duration) (measured bool) {
	switch {
	case queued < int(*w)/2 || sent == 0:
		return false
	case took.Seconds()*float64(*w)/float64(sent) > drainTarget.Seconds():
		*w = max(*w/2, minQueued)
	default:
		*w = min(*w+window(sent/4), maxQueued)
	}
	return true
}

const (
	maxEpochBytes = 64 << 20

	// maxUncommitted is well below the 256 MiB that a backup host keeps in memory, because writes do not wait while an
	// epoch ends.
	maxUncommitted = 160 << 20

	// The backup host may have to wait for its device during a hole, so that counts as a larger write.
	holeWeight = 128 << 10

	// It may also have to read the rest of a page that is written in part. The device may be slow and shared with other
	// guests, so such writes weigh the most at first, and again after a commit that has taken longer than slowReads.
	minPartialWeight, maxPartialWeight = 16 << 10, 256 << 10
	slowReads                          = time.Second
)

func isPartial(w wire.DiskWrite) bool {
	const page = 4 << 10
	return w.Data != nil && (w.Offset|w.Length)%page != 0
}

// weight returns what a write adds to the size of its epoch. The first epoch has no limit, and reports its true size.
func (s *epochSize) weight(epoch uint64, w wire.DiskWrite) int {
	switch {
	case epoch == 1:
		return len(w.Data)
	case w.Data == nil: // Freeing blocks takes far less time than writing them.
		return holeWeight + int(w.Length/64)
	case isPartial(w):
		return max(len(w.Data), maxPartialWeight>>s.trust)
	}
	return len(w.Data)
}

// adjustPartial records that the commit of so many partial writes has taken a certain time.
func (s *epochSize) adjustPartial(writes int, took time.Duration) {
	switch weight := maxPartialWeight >> s.trust; {
	case writes == 0:
	case took > slowReads:
		s.trust = 0
	case took < slowReads/2 && 2*writes*weight >= s.least && weight > minPartialWeight:
		s.trust++
	}
}

// epochSize is how much a guest may write before its epoch ends early. It follows the speed of the commits.
type epochSize struct {
	bytes, least int
	target       time.Duration // how long the commit of a full epoch should take, beyond the round trip
	roundTrip    time.Duration // the shortest commit so far
	trust        int           // how often maxPartialWeight has been halved
}

var (
	// checkpointEpochs are long, because each of them pauses the guest.
	checkpointEpochs = epochSize{bytes: 16 << 20, least: 4 << 20, target: 500 * time.Millisecond}

	// diskEpochs are for restart mode. A reply waits for about two of them, whether it depends on their writes or not.
	diskEpochs = epochSize{bytes: 2 << 20, least: 2 << 20, target: 5 * time.Millisecond}
)

// adjust records that the commit of so many bytes has taken a certain time.
func (s *epochSize) adjust(bytes int, took time.Duration) {
	s.roundTrip = min(cmp.Or(s.roundTrip, took), took)
	switch target := s.target + min(2*s.roundTrip, maxRoundTrips); {
	case bytes < s.least:
	case took > target:
		s.bytes = max(min(s.bytes, int(float64(bytes)*target.Seconds()/took.Seconds())), s.least)
	case bytes >= s.bytes && took < target*3/4:
		s.bytes = min(s.bytes+s.bytes/4, maxEpochBytes)
	}
}

// maxRoundTrips keeps a slow first commit from passing as the latency of the link.
const maxRoundTrips = 100 * time.Millisecond

var errWritesBlocked = fmt.Errorf("%w: its disk writes were blocked for %v; "+
	"check the link to the backup host, and that host's disk", pacing.ErrTooSlow, maxBlocked)

// Load says how much a guest has written in a session, and for how long its writes have waited.
type Load struct {
	Bytes     uint64
	ForCredit time.Duration // because the backup host's device was behind
	ForCommit time.Duration // because the link or one of the hosts was behind
}

// delay is the wait of one write. One that need not wait reads no clock and starts no timer.
type delay struct {
	q    *queue
	bulk bool

	began, checked time.Time
	forCredit      bool // the present cause
	tick           *time.Timer
}

// continues reports whether the write has to wait. The caller holds q.mu.
func (d *delay) continues(a *account) bool {
	q, waited := d.q, d.measure(a)
	var lacksCredit, full bool
	switch {
	case q.lifted > 0:
		if !a.allows(0) {
			a.owed, q.overdrew = a.owed+1, true
		}
	case d.bulk: // A copy has a part of the queue to itself, so that neither it nor the guest can starve the other.
		lacksCredit, full = !q.copyHasCredit(a, waited), q.copying >= int(q.window)/2 || q.awaitsCommit()
	default:
		lacksCredit = !a.allows(q.widened) && waited < maxCreditWait && (q.widened == 0 || waited < widenedCreditWait)
		full = q.isFull()
	}
	if !lacksCredit && !full {
		return false
	}

	open := q.batches[len(q.batches)-1]
	if lacksCredit && (open.count >= creditWrites || open.count > 0 && time.Since(q.tail.closed) >= creditEpoch) {
		wait.Notify(q.full)
	}
	// After the first commit, it is the commits that notice a backup host that has stopped reading.
	if !d.bulk && (waited >= maxBlocked || open.epoch == 1 && a.unheard >= maxBlocked) {
		q.abort(errWritesBlocked)
	}
	if d.forCredit = lacksCredit; d.tick == nil {
		d.began, d.checked, d.tick = time.Now(), time.Now(), time.AfterFunc(widenedCreditWait, q.wake)
		if !d.bulk {
			q.waiting++
		}
	}
	d.tick.Reset(widenedCreditWait)
	q.waits++
	wait.Notify(q.hurry)
	return true
}

// measure returns for how long the write has waited, and adds that to the totals of a guest.
func (d *delay) measure(a *account) time.Duration {
	if d.tick == nil {
		return 0
	}
	step := time.Since(d.checked)
	switch d.checked = d.checked.Add(step); {
	case d.bulk:
	case d.forCredit:
		d.q.load.ForCredit, a.unheard = d.q.load.ForCredit+step, a.unheard+step
	default:
		d.q.load.ForCommit += step
	}
	return d.checked.Sub(d.began)
}

func (d *delay) end() {
	if d.tick != nil {
		d.tick.Stop()
	}
	if d.tick != nil && !d.bulk {
		d.q.update(func() { d.q.waiting-- })
	}
}
