package volume

import (
	"slices"
	"time"
)

// Speed describes how a slow device serves its requests. The zero value delays nothing.
type Speed struct {
	Latency    time.Duration // of every read, write, discard and flush
	Seek       time.Duration // is added if a request does not start where the previous one has ended
	Bandwidth  int64         // in bytes per second, for all requests together; 0 is unlimited
	Parallel   int64         // the number of requests that are served at a time; 0 is unlimited
	ReadsFirst bool          // other requests wait for as long as a read is waiting
}

var (
	// SAN is like a disk array or a cloud provider's volume. It serves 6,400 requests a second.
	SAN = Speed{Latency: 5 * time.Millisecond, Parallel: 32}
	// HardDisk is like a single hard disk. It serves 250 random requests a second.
	HardDisk = Speed{Seek: 4 * time.Millisecond, Bandwidth: 150e6, Parallel: 1, ReadsFirst: true}
)

// request is an operation of a slow device. Times count from the start of the device.
type request struct {
	id             uint64
	opcode         uint32
	offset, length int64 // of the data that is transferred
	arrived, due   time.Duration
}

// queue decides when the requests of a slow device complete. It has no clock of its own.
type queue struct {
	speed   Speed
	waiting []request     // in the order of their arrival
	active  []request     // in the order of their completion
	head    int64         // the offset at which the latest request ends
	busFree time.Duration // when the latest transfer ends
}

// add accepts a request. The caller must first take the requests that were due at its arrival.
func (q *queue) add(r request) {
	q.waiting = append(q.waiting, r)
	q.startWaiting(r.arrived)
}

// nextDue returns the time at which the next request completes, unless the device is idle.
func (q *queue) nextDue() (due time.Duration, ok bool) {
	if len(q.active) == 0 {
		return 0, false
	}
	return q.active[0].due, true
}

// take removes a request that has completed, if there is one. Its successor starts at the time of that completion, so a
// late caller does not lower the throughput.
func (q *queue) take(now time.Duration) (r request, ok bool) {
	if due, busy := q.nextDue(); !busy || due > now {
		return r, false
	}
	r = q.active[0]
	q.active = slices.Delete(q.active, 0, 1)
	q.startWaiting(r.due)
	return r, true
}

func (q *queue) startWaiting(now time.Duration) {
	for len(q.waiting) > 0 && (q.speed.Parallel == 0 || int64(len(q.active)) < q.speed.Parallel) {
		next := 0
		if q.speed.ReadsFirst {
			next = max(0, slices.IndexFunc(q.waiting, func(r request) bool { return r.opcode == fuseRead }))
		}
		q.start(q.waiting[next], now)
		q.waiting = slices.Delete(q.waiting, next, next+1)
	}
}

func (q *queue) start(r request, now time.Duration) {
	r.due = max(now, r.arrived) + q.speed.Latency
	if r.offset != q.head {
		r.due += q.speed.Seek
	}
	q.head = r.offset + r.length
	if q.speed.Bandwidth > 0 {
		r.due = max(r.due, q.busFree) + time.Duration(r.length*int64(time.Second)/q.speed.Bandwidth)
		q.busFree = r.due
	}

	place := len(q.active)
	for place > 0 && q.active[place-1].due > r.due {
		place--
	}
	q.active = slices.Insert(q.active, place, r)
}
