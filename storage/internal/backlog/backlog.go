// Package backlog limits the writes that wait in the page cache to what their device can flush in about a second.
//
// Each disk of a replica has an Account with its Device. The account collects the writes since the last flush, says
// when the next flush is due, and returns the credit for further writes.
//
// A Queue and the Dirty pages of each file decide in which steps that backlog reaches the device (queue.go).
//
// The package starts no goroutine, and only the write-back reads the clock. All methods are safe for concurrent use.
package backlog

import (
	"math"
	"sync"
	"time"
)

const (
	// Limit is the time in which a device should be able to write the backlog of all its accounts.
	Limit = time.Second

	// maxBytes is the largest window, however fast a device seems.
	maxBytes = 1 << 30

	// A busy account is flushed after Limit even if its window is large, so that a device that has become slow is
	// noticed. Any other account is flushed after idleAge.
	idleAge = 30 * time.Second

	// latencyKept makes a latency fade unless flushes confirm it, because a wrong one would lengthen the backlog.
	latencyKept = 0.95
)

var (
	// firstSpeed is what a device is expected to write in a second before its first flush.
	firstSpeed = Load{Extents: 100, Bytes: 64 << 20}

	// small is the load that makes an account busy. If a smaller flush is slow, its size is not the cause.
	small = Load{Extents: 32, Bytes: 8 << 20}
)

// Load is an amount of work for a device. An extent is a run of adjacent pages, and so needs at most one seek.
type Load struct{ Extents, Bytes float64 }

func (l Load) plus(m Load) Load     { return Load{l.Extents + m.Extents, l.Bytes + m.Bytes} }
func (l Load) times(x float64) Load { return Load{l.Extents * x, l.Bytes * x} }
func (l Load) atLeast(m Load) Load  { return Load{max(l.Extents, m.Extents), max(l.Bytes, m.Bytes)} }
func (l Load) atMost(m Load) Load   { return Load{min(l.Extents, m.Extents), min(l.Bytes, m.Bytes)} }

// seconds returns the time that the load takes at a speed, which is a load per second.
func (l Load) seconds(speed Load) float64 { return max(l.Extents/speed.Extents, l.Bytes/speed.Bytes) }

// Device is the storage below some accounts. It applies the one rule by which a slow device slows its writers:
//
// The unflushed writes must fit into a window, which is what the device writes in Limit, plus in the fixed latency of
// two flushes. The accounts share the window fairly, and only one that has filled its share has to wait.
//
// The invariant is that a flush takes about Limit longer than an empty one, because only flushes set the speed. A flush
// that is slower than that lowers it, with no lower bound, and a flush raises it only as far as it has shown. A write
// without credit stays in the backlog like any other, so no overdraft is forgiven.
type Device struct {
	mu      sync.Mutex // also guards the accounts
	speed   Load
	latency float64               // the seconds that a flush takes whatever its size
	alike   sample                // the extremes of the latest flushes that took equally long
	active  map[*Account]struct{} // the accounts with a backlog
}

// NewDevice returns a device whose speed is unknown.
func NewDevice() *Device { return &Device{speed: firstSpeed, active: map[*Account]struct{}{}} }

// Account holds the unflushed writes of one disk.
type Account struct {
	device *Device
	dirty  batch   // the writes since the last flush began
	pages  pageSet // those of dirty
	flush  *flush  // nil unless one is running
	held   Load    // its backlog just before the last flush ended
	merged float64 // the share of its recent writes that added no extent
}

// batch is the writes that one flush makes durable.
type batch struct {
	Load
	holes float64   // the extents that are new holes, which may have been holes before, and so prove no speed
	since time.Time // of the first write
}

type flush struct {
	batch
	ahead   Load // the backlog of the device at the start
	beside  Load // what other flushes have written meanwhile
	started time.Time
	began   time.Time // the same, or the end of the last stall

	// These are the state of trickle.
	spare  float64 // the seconds for which its credit is unused; negative for a debt
	seen   Load
	seenAt time.Time
}

// trickle returns the credit that an account earns at a speed while this flush is overdue. dirty is what it has written
// since the start. A debt outlasts the time for which a checkpoint waits for it.
func (f *flush) trickle(now time.Time, dirty, speed Load) Load {
	const longestDebt, longestSaving = 4, 0.25 // seconds
	used := dirty.plus(f.seen.times(-1)).seconds(speed)
	f.spare = min(max(f.spare-used, -longestDebt)+now.Sub(f.seenAt).Seconds(), longestSaving)
	f.seen, f.seenAt = dirty, now
	return speed.times(f.spare)
}

// Open returns a new account. It must be closed.
func (d *Device) Open() *Account { return &Account{device: d} }

// Close removes the account's writes from the backlog. No flush may be running.
func (a *Account) Close() {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	delete(a.device.active, a)
	a.dirty, a.pages = batch{}, nil
}

// Write records a write to the page cache, or a new hole, which changes only metadata. It returns true if that is the
// first one since a flush began.
func (a *Account) Write(now time.Time, offset, length uint64, hole bool) (first bool) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	if first = a.dirty.since.IsZero(); first {
		a.dirty.since, a.device.active[a] = now, struct{}{}
	}
	l := Load{Extents: 1}
	if hole {
		a.dirty.holes++
	} else {
		l = a.pages.add(offset, length)
	}
	a.dirty.Load = a.dirty.plus(l)
	a.merged += (1 - l.Extents - a.merged) / 32
	return first
}

func (a *Account) load() Load {
	if a.flush == nil {
		return a.dirty.Load
	}
	return a.dirty.plus(a.flush.Load)
}

func (d *Device) backlog() (total Load) {
	for a := range d.active {
		total = total.plus(a.load())
	}
	return total
}

// lowered returns what remains of a speed if a flush takes so many seconds.
func (d *Device) lowered(speed Load, f *flush, took float64) Load {
	if took <= Limit.Seconds()+d.latency {
		return speed
	}
	return speed.times(min(1, f.ahead.seconds(speed)/took)).atLeast(small.times(1 / took))
}

// window returns the load that the accounts may hold together. A flush that is overdue by Limit shrinks it before it ends.
func (d *Device) window(now time.Time) Load {
	speed := d.speed
	for a := range d.active {
		if a.flush != nil {
			speed = d.lowered(speed, a.flush, (now.Sub(a.flush.began) - Limit).Seconds())
		}
	}
	w := speed.times(d.span())
	return Load{w.Extents, min(w.Bytes, maxBytes)}
}

// span returns the length of the window in seconds.
func (d *Device) span() float64 { return Limit.Seconds() + 2*d.latency }

// share returns the account's fair part of a window. Accounts that need less than an equal part keep what they need,
// and the others divide the rest equally.
func (a *Account) share(window Load) float64 {
	for level := 0.0; ; {
		rest, sharers := 1.0, 1.0
		for other := range a.device.active {
			// Without held, the fastest writer would take whatever the flush of another one frees.
			switch need := other.load().atLeast(other.held).seconds(window); {
			case other == a:
			case need < level:
				rest -= need
			default:
				sharers++
			}
		}
		if rest/sharers <= level*1.01 {
			return max(level, rest/sharers)
		}
		level = rest / sharers
	}
}

// Credit is a number of further writes, and of their bytes. Both are negative if an account is overdrawn.
type Credit struct{ Writes, Bytes int64 }

// Credit returns what a guest may write now, and what a copy may, which leaves the guest half of Limit.
func (a *Account) Credit(now time.Time) (guest, bulk Credit) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	window, span := a.device.window(now), a.device.span()
	share, least := a.share(window), Load{math.Inf(-1), math.Inf(-1)}
	if f := a.flush; f != nil {
		// A flush returns credit at half speed, so that the writer keeps moving. An overdue one can last a minute, and
		// returns just enough for a full queue to pass within the timeout of the guest's driver.
		if now.Sub(f.began).Seconds() > span {
			least = f.trickle(now, a.dirty.Load, window.times(share/span).atMost(firstSpeed).times(0.25))
		}
		share *= 1 + (f.began.Sub(f.started).Seconds()+min(now.Sub(f.began).Seconds(), span))/span/2
	}
	// If the window is overdrawn, an account with far less than the average backlog is not to blame.
	share = max(share, a.device.backlog().seconds(window)/float64(2*len(a.device.active)+2))

	room := func(share float64) Load { return window.times(share - a.load().seconds(window)) }
	inWrites := func(l Load) Credit {
		if l.Extents > 0 { // A log makes many writes for each extent, but the next writes may be scattered.
			l.Extents /= max(1-a.merged, 0.1)
		}
		return Credit{int64(math.Ceil(l.Extents)), int64(math.Ceil(l.Bytes))}
	}
	return inWrites(room(share).atLeast(least)), inWrites(room(share * (1 - Limit.Seconds()/2/span)))
}

// BeginFlush reports whether a flush is due. If so, the caller must flush the disk, and then call EndFlush.
func (a *Account) BeginFlush(now time.Time) bool {
	d := a.device
	d.mu.Lock()
	defer d.mu.Unlock()
	if a.flush != nil || a.dirty.since.IsZero() {
		return false
	}
	window, age := d.window(now), now.Sub(a.dirty.since)
	large := a.dirty.seconds(window) >= a.share(window)/3 // The flush should end before the credit does.
	if !large && (a.dirty.seconds(small) < 1 || age < Limit) && age < idleAge {
		return false
	}

	a.flush = &flush{batch: a.dirty, ahead: d.backlog(), started: now, began: now, seenAt: now}
	a.dirty, a.pages = batch{}, nil
	return true
}

// EndFlush frees the credit of the flushed writes, and corrects the speed of the device.
func (a *Account) EndFlush(now time.Time) {
	d := a.device
	d.mu.Lock()
	defer d.mu.Unlock()
	f := a.flush
	a.held, a.flush = a.load(), nil
	if a.dirty.since.IsZero() {
		delete(d.active, a)
	}

	written, age := Load{f.Extents - f.holes, f.Bytes}, max(now.Sub(f.since), time.Millisecond).Seconds()
	for other := range d.active {
		if g := other.flush; g != nil {
			g.beside = g.beside.plus(written.times(min(1, now.Sub(g.since).Seconds()/age)))
		}
	}

	// The kernel starts on a write as soon as it has it, so a flush can be far quicker than its writes were. Half of
	// their age is what it takes if flushes follow each other, and lets the speed of an idle device double.
	took := now.Sub(f.began).Seconds()
	shown := written.plus(f.beside).times(1 / max(took, age/2))
	least := written.times(took / max(took, age/2)).plus(f.beside.times(took / age))
	d.learnLatency(sample{least: least, most: f.ahead.atLeast(d.backlog().plus(f.Load)), took: took})
	d.speed = d.lowered(d.speed, f, took).atLeast(shown)
}

// sample bounds what the device has written during a flush, which may also have waited for later writes.
type sample struct {
	least, most Load
	took        float64
}

// learnLatency counts the time of a flush as latency if flushes of clearly different sizes keep taking that long.
func (d *Device) learnLatency(s sample) {
	alike := &d.alike
	if max(s.took, alike.took) > min(s.took, alike.took)*4/3 {
		*alike = s
	}
	if alike.least = alike.least.atLeast(s.least); s.most.seconds(d.speed) < alike.most.seconds(d.speed) {
		alike.most = s.most
	}
	clearly := min(max(s.took/2, 1.5), 3) // The bounds are rough, and a mistake costs more with a long latency.
	if d.latency *= latencyKept; alike.least.seconds(d.speed) >= clearly*alike.most.seconds(d.speed) {
		d.latency = alike.took
	}
	d.latency = min(d.latency, s.took)
}

// Flushing returns for how long the account's flush has been running, or 0 if there is none.
func (a *Account) Flushing(now time.Time) time.Duration {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	if a.flush == nil {
		return 0
	}
	return max(now.Sub(a.flush.started), 1)
}

// Idle reports whether the account has no unflushed writes.
func (a *Account) Idle() bool {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	return a.flush == nil && a.dirty.since.IsZero()
}

// Excuse records that the running flush has so far waited for a stalled device, which says nothing about its speed.
func (a *Account) Excuse(now time.Time) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	if a.flush != nil {
		a.flush.began = now
	}
}
