package input

import "time"

// counters are those of a tap, and of the filter before it, at one moment. Read, dropped and held must
// have been read before numbered.
type counters struct {
	numbered uint64 // packets that the filter has seen; each enters the tap's queue, or is held
	skipped  uint64 // of numbered: not copied
	held     uint64 // nearly the newest of them, which are held by a pause
	large    uint64 // of numbered: larger than the network takes (GSO)
	read     uint64 // packets read from the queue: the tap's tx_packets (drivers/net/tun.c, tun_do_read)
	dropped  uint64 // packets that found no room: the tap's tx_dropped, less repeated attempts
}

// maxAge is how long a copy is kept when the counters do not add up: packets in the queue when its
// reader closes it are neither read nor dropped. After a second the guest has a packet or never gets it.
const maxAge = time.Second

// account finds out which packets the guest has taken. The tap's queue is first in, first out: when as
// many packets have been read as had entered the queue at some moment, the guest has all of these. In
// doubt a packet counts as not taken.
//
// A tap with several queues has one counter for all of them, and the guest may read newer packets of one before
// older ones of another. There the guest has certainly taken something only when it has read all that entered.
//
// A large packet enters the queue whole if the guest can receive it, else in pieces. Nobody tells
// which. So for maxAge after a large packet, the guest must have had an epoch more.
//
// skew corrects the number of packets that were queued. Some enter the queue that were not numbered,
// as they came before the filter or past it: then more are read than were queued. Others vanish from
// the queue, and are never read.
type account struct {
	base       counters
	several    bool // the tap has more than one queue
	skew       int64
	largeUntil time.Time // maxAge after the last large packet
	points     []point   // not taken yet, oldest first
	queued     uint64    // the packets up to this number have entered the queue, or are about to
	taken      uint64
	takenCopy  uint64 // taken, without the packets that were not copied
	large      uint64 // counters.large at the last update
	read       uint64 // counters.read at the last update
	stalled    bool   // unread packets have reached maxAge, and none has been read since
}

// point is a moment at which the packets up to a number had entered the queue, or been dropped.
type point struct {
	number  uint64
	skipped uint64 // at least those up to number that were not copied
	entered int64  // packets that had entered the queue, at most
	at      time.Time
}

func newAccount(base counters, several bool) *account {
	return &account{base: base, several: several, large: base.large, read: base.read}
}

// update takes the counters of now. It returns the highest number that the guest has certainly taken,
// with all before it.
func (a *account) update(now time.Time, c counters) uint64 {
	read := int64(c.read - a.base.read)
	a.queued = c.numbered - min(c.held, c.numbered-a.base.numbered) // held may include packets that could not be copied
	entered := int64(a.queued-a.base.numbered) - int64(c.dropped-a.base.dropped)
	a.skew = max(a.skew, read-entered)
	if c.large != a.large {
		a.large, a.largeUntil = c.large, now.Add(maxAge)
	}
	// At an earlier point a packet may have counted as queued that was on its way, and then was held or
	// dropped.
	for i := len(a.points) - 1; i >= 0 && (a.points[i].number > a.queued || a.points[i].entered > entered); i-- {
		a.points[i].entered = min(a.points[i].entered, entered)
		if a.points[i].number > a.queued {
			a.points = a.points[:i]
		}
	}
	a.points = append(a.points, point{a.queued, c.skipped, entered, now})
	for len(a.points) > 0 {
		p := a.points[0]
		if p.at.Equal(now) && now.Before(a.largeUntil) {
			break
		}
		late := p.entered - (read - a.skew)
		if (late > 0 || a.several && entered > read-a.skew) && now.Sub(p.at) < maxAge {
			break
		}
		a.stalled = a.stalled || late > 0
		a.skew -= max(late, 0)
		a.takenCopy = max(a.takenCopy, p.number-min(p.number, p.skipped))
		a.taken, a.points = max(a.taken, p.number), a.points[1:]
	}
	if c.read != a.read {
		a.read, a.stalled = c.read, false
	}
	return a.taken
}
