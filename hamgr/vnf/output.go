package vnf

import (
	"io"
	"math"
	"sync"
	"time"
)

// This file implements output commit: a reply leaves only after the backup has the state that produced it. Each turn
// (transaction) that changes state is one record of the replication log. The lease is the time during which the backup
// has promised not to take over.

// output holds the packets and Do results of turns until the backup has the log records that they depend on, and
// releases them only while the master's lease is valid.
type output struct {
	to    io.Writer // receives one packet per Write
	start time.Time // the origin of now

	sending sync.Mutex // held while sending, to keep the order; guards leaving
	leaving []outputItem

	mu          sync.Mutex    // guards the fields below
	ready       []outputItem  // items whose records were already acknowledged when they were added
	hasUnleased bool          // ready contains items that need no lease
	held        []outputItem  // items that had to wait for an acknowledgement, in order
	acked       uint64        // the latest record that the backup has acknowledged
	leaseEnd    time.Duration // the backup will not serve before this time; see now
}

// outputItem is either a packet or the completion of a Do.
type outputItem struct {
	needs  uint64 // the record that must be acknowledged first; zero if it needs neither that nor a lease
	packet []byte
	done   chan error
}

// forever is the lease of a master without a backup, which no other instance can replace.
const forever = time.Duration(math.MaxInt64)

// now returns a monotonic time.
func (o *output) now() time.Duration { return time.Since(o.start) }

func (o *output) add(needs uint64, packets [][]byte, done chan error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	queue := &o.held
	if needs <= o.acked {
		queue = &o.ready
	}
	o.hasUnleased = o.hasUnleased || needs == 0
	for _, p := range packets {
		*queue = append(*queue, outputItem{needs: needs, packet: p})
	}
	if done != nil {
		*queue = append(*queue, outputItem{needs: needs, done: done})
	}
}

// release sends the items that may leave. It returns true if others are waiting only because the lease has expired. The
// backup may be serving by now, so the caller must ask it to renew the lease.
func (o *output) release() (ask bool) {
	o.sending.Lock()
	defer o.sending.Unlock()
	ask = o.take()
	for _, f := range o.leaving {
		if f.done != nil {
			f.done <- nil
		} else {
			_, _ = o.to.Write(f.packet) // treated like packet loss in the network
		}
	}
	clear(o.leaving)
	return ask
}

// take moves the items that may be sent to leaving. Its result is that of release.
func (o *output) take() (ask bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	leased := o.now() < o.leaseEnd
	o.leaving = o.leaving[:0]
	if leased || o.hasUnleased { // otherwise nothing can leave, and scanning for every new packet is quadratic
		o.takeReady(leased)
	}
	n := 0
	for leased && n < len(o.held) && o.held[n].needs <= o.acked {
		n++
	}
	o.leaving = append(o.leaving, o.held[:n]...)
	o.held = o.held[n:]
	return len(o.ready) > 0 || !leased && len(o.held) > 0 && o.held[0].needs <= o.acked
}

func (o *output) takeReady(leased bool) {
	waiting := o.ready[:0]
	for _, f := range o.ready {
		if leased || f.needs == 0 {
			o.leaving = append(o.leaving, f)
		} else {
			waiting = append(waiting, f)
		}
	}
	o.ready, o.hasUnleased = waiting, false
}

// acknowledge records an acknowledgement from the backup, and extends the lease to until.
func (o *output) acknowledge(record uint64, until time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked, o.leaseEnd = record, max(o.leaseEnd, until)
}

// reset starts over for a new backup, or for none.
func (o *output) reset(acked uint64, until time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked, o.leaseEnd = acked, until
}

// drop discards all items. The waiting calls of Do return why.
func (o *output) drop(why error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range append(o.ready, o.held...) {
		if f.done != nil {
			f.done <- why
		}
	}
	o.ready, o.held = nil, nil
}

func (o *output) has(record uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.acked >= record
}

func (o *output) waiting() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.ready) + len(o.held)
}
