// Package backlog limits the writes that wait in the page cache to what their device can flush in a few seconds.
//
// Each disk of a replica has an Account with its Device. The account collects the writes since the last flush, says
// when the next flush is due, and returns the credit for further writes. The device learns its speed from the
// flushes. It starts as a slow hard disk, and a few flushes later it is known to be as fast as its load requires.
//
// The package reads no clock and starts no goroutine. All methods are safe for concurrent use.
package backlog

import (
	"math"
	"sync"
	"time"
)

const (
	// Limit is the time in which a device should be able to flush the writes of all its accounts.
	Limit = 2 * time.Second

	// minShare is the number of extents that each account may hold, unless that is more than twice its share.
	minShare = 64

	// An account that has no other credit may still write at slowShare of its part of the device's speed, so that its
	// guest does not stand still until a flush ends. It can save that credit up for slowBurst, and repays an
	// overdraft for slowDebt at most.
	slowShare, slowBurst, slowDebt = 0.5, 250 * time.Millisecond, time.Second

	// A busy account is flushed after busyAge even if its device seems fast, because a full write cache or another
	// pattern of writes can make a device a hundred times slower. Any other account is flushed after idleAge.
	busyAge, idleAge = time.Second, 30 * time.Second
)

// slowest is what every device is assumed to write in a second.
var slowest = Load{Extents: 100, Bytes: 16 << 20}

// Load is an amount of work for a device. An extent is a run of adjacent pages, and so needs at most one seek.
type Load struct{ Extents, Bytes float64 }

func (l Load) plus(m Load) Load     { return Load{l.Extents + m.Extents, l.Bytes + m.Bytes} }
func (l Load) times(x float64) Load { return Load{l.Extents * x, l.Bytes * x} }
func (l Load) atLeast(m Load) Load  { return Load{max(l.Extents, m.Extents), max(l.Bytes, m.Bytes)} }

// seconds returns the time that the load takes at a speed, which is a load per second.
func (l Load) seconds(speed Load) float64 { return max(l.Extents/speed.Extents, l.Bytes/speed.Bytes) }

// Device is the storage below some accounts. The zero value is ready to use.
type Device struct {
	mu       sync.Mutex // also guards the accounts
	proven   Load       // the speed that the flushes have shown
	accepted Load       // all data that was written so far
	durable  Load       // the part of it that was flushed
	active   map[*Account]struct{}
}

// Account holds the unflushed writes of one disk.
type Account struct {
	device  *Device
	dirty   batch   // the writes since the last flush began
	pages   pageSet // those of dirty
	flush   *flush  // nil unless one is running
	held    Load    // its backlog just before the last flush ended
	slow    float64 // the credit at slowShare, in seconds of the device's time; negative if it is overdrawn
	slowAt  time.Time
	starved bool // it had no other credit at slowAt
}

// batch is the writes that one flush makes durable.
type batch struct {
	Load
	holes  float64   // the extents that are new holes, which may have been holes before, and so prove no speed
	since  time.Time // of the first write
	before Load      // Device.accepted before that write
}

// data returns the load without the holes.
func (b batch) data() Load { return Load{b.Extents - b.holes, b.Bytes} }

type flush struct {
	batch
	started  time.Time
	began    time.Time // the same, or the end of the last stall
	expected float64   // the seconds that the whole backlog of the device was expected to take
}

// Open returns a new account. It must be closed.
func (d *Device) Open() *Account { return &Account{device: d} }

// Close removes the account's writes from the backlog. No flush may be running.
func (a *Account) Close() {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	a.device.accepted = a.device.accepted.plus(a.dirty.data().times(-1))
	delete(a.device.active, a)
	a.dirty, a.pages = batch{}, nil
}

// Write records a write to the page cache. It returns true if that is the first one since a flush began.
func (a *Account) Write(now time.Time, offset, length uint64) (first bool) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	return a.add(now, a.pages.add(offset, length))
}

// Punch records a new hole, like Write. It changes only metadata, whatever its length.
func (a *Account) Punch(now time.Time) (first bool) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	first = a.add(now, Load{Extents: 1})
	a.dirty.holes++
	a.device.accepted.Extents--
	return first
}

func (a *Account) add(now time.Time, l Load) (first bool) {
	d := a.device
	if first = a.dirty.since.IsZero(); first {
		a.dirty.since, a.dirty.before = now, d.accepted
		if d.active == nil {
			d.active = map[*Account]struct{}{}
		}
		d.active[a] = struct{}{}
	}
	if a.starved {
		a.slow -= l.seconds(d.speed(now))
	}
	a.dirty.Load, d.accepted = a.dirty.plus(l), d.accepted.plus(l)
	return first
}

func (a *Account) load() Load {
	if a.flush == nil {
		return a.dirty.Load
	}
	return a.dirty.plus(a.flush.Load)
}

// speed returns the load that the device is expected to write in a second. An overdue flush lowers it before it ends.
func (d *Device) speed(now time.Time) Load {
	factor := 1.0
	for a := range d.active {
		if a.flush != nil { // The rest of the flush may take any time, so the estimate errs on the slow side.
			factor = min(factor, a.flush.shortfall(now)*Limit.Seconds()/max(Limit, now.Sub(a.flush.began)).Seconds())
		}
	}
	return d.proven.times(factor).atLeast(slowest)
}

// shortfall returns the factor by which the device has been slower than expected. That is 1 for a flush within Limit.
func (f *flush) shortfall(now time.Time) float64 {
	if took := now.Sub(f.began); took > Limit {
		return min(1, f.expected/took.Seconds())
	}
	return 1
}

// seconds returns the time that the backlog of all accounts takes at a speed.
func (d *Device) seconds(speed Load) (total float64) {
	for a := range d.active {
		total += a.load().seconds(speed)
	}
	return total
}

// share returns the account's fair share of a part of Limit, in seconds of backlog. Accounts that need less than
// an equal share keep what they need, and the others divide the rest equally.
func (a *Account) share(speed Load, part float64) float64 {
	for level := 0.0; ; {
		rest, sharers := part*Limit.Seconds(), 1.0
		for other := range a.device.active {
			// Without held, the fastest writer would take whatever the flush of another one frees.
			switch need := max(other.load().seconds(speed), other.held.seconds(speed)); {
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

// room returns the seconds of backlog that an account with a share of a part of Limit may hold.
func room(share float64, speed Load, part float64) float64 {
	return max(share, min(2*share, part*minShare/speed.Extents))
}

// Credit says how much more an account may write. Its loads are negative if the account is overdrawn.
type Credit struct {
	Guest Load // for the writes of a guest
	Bulk  Load // for a copy, which may only fill the first half of the backlog, so that it slows no guest down
	Tight bool // one of them is used up, and will change with time
}

// Credit returns what the account may write now.
func (a *Account) Credit(now time.Time) Credit {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	speed := a.device.speed(now)
	own, share := a.load().seconds(speed), a.share(speed, 1)
	guest, bulk, rate := room(share, speed, 1)-own, room(a.share(speed, 0.5), speed, 0.5)-own, slowShare*share/Limit.Seconds()
	if a.starved {
		a.slow = max(a.slow, -rate*slowDebt.Seconds()) + rate*now.Sub(a.slowAt).Seconds()
		a.slow = min(a.slow, rate*slowBurst.Seconds())
	}
	if a.slowAt, a.starved = now, guest <= 0; a.starved {
		guest = a.slow
	} else {
		a.slow = 0
	}
	return Credit{Guest: whole(speed.times(guest)), Bulk: whole(speed.times(bulk)), Tight: bulk <= 0}
}

// whole rounds up, so that any credit is enough for one write.
func whole(l Load) Load { return Load{math.Ceil(l.Extents), math.Ceil(l.Bytes)} }

// BeginFlush reports whether a flush is due. If so, the caller must flush the disk, and then call EndFlush.
func (a *Account) BeginFlush(now time.Time) bool {
	d := a.device
	d.mu.Lock()
	defer d.mu.Unlock()
	if a.flush != nil || a.dirty.since.IsZero() {
		return false
	}
	speed, age := d.speed(now), now.Sub(a.dirty.since)
	large := a.dirty.seconds(speed) >= room(a.share(speed, 1), speed, 1)/3 // The flush should end before the credit does.
	busy := a.dirty.seconds(slowest) >= Limit.Seconds()/4
	if !large && (!busy || age < busyAge) && age < idleAge {
		return false
	}
	a.flush = &flush{batch: a.dirty, started: now, began: now, expected: d.seconds(d.proven.atLeast(slowest))}
	a.dirty, a.pages = batch{}, nil
	return true
}

// EndFlush frees the credit of the flushed writes, and corrects the speed of the device.
func (a *Account) EndFlush(now time.Time) {
	d := a.device
	d.mu.Lock()
	defer d.mu.Unlock()
	f := a.flush
	a.held = a.load()
	a.flush, d.durable = nil, d.durable.plus(f.data())
	if a.dirty.since.IsZero() {
		delete(d.active, a)
	}

	// The kernel may have started on a write as soon as it had it, so only the time since the first one proves a speed.
	written := f.data().atLeast(d.durable.plus(f.before.times(-1)))
	took := max(now.Sub(f.since), time.Millisecond)
	d.proven = d.proven.times(f.shortfall(now)).atLeast(written.times(1 / took.Seconds())).atLeast(slowest)
}

// Flushing returns for how long the account's flush has been running. ok is false if there is none.
func (a *Account) Flushing(now time.Time) (took time.Duration, ok bool) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	if a.flush == nil {
		return 0, false
	}
	return now.Sub(a.flush.started), true
}

// Excuse records that the running flush has so far waited for a stalled device, which says nothing about its speed.
func (a *Account) Excuse(now time.Time) {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	if a.flush != nil {
		a.flush.began = now
	}
}

// Idle reports whether the account has no unflushed writes.
func (a *Account) Idle() bool {
	a.device.mu.Lock()
	defer a.device.mu.Unlock()
	_, active := a.device.active[a]
	return !active
}
