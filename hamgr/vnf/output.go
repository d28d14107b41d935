package vnf

import (
	"io"
	"math"
	"sync"
	"time"
)

// output holds what turns send, until the backup has all that it depends on.
type output struct {
	to    io.Writer // takes one packet at a time
	start time.Time // of now

	sending sync.Mutex // held by who sends, which keeps the order; guards leaving
	leaving []frame

	mu    sync.Mutex
	ready []frame // the backup has what they need
	free  bool    // some of ready need no lease
	held  []frame
	acked uint64        // records that the backup has
	until time.Duration // the backup does not serve before; see now
}

// frame is a packet, or the end of a Do.
type frame struct {
	needs  uint64 // the record that the backup must have; 0: none, and no lease
	packet []byte
	done   chan error
}

// forever is for a master without a backup: nobody else could serve.
const forever = time.Duration(math.MaxInt64)

func (o *output) now() time.Duration { return time.Since(o.start) }

func (o *output) add(needs uint64, packets [][]byte, done chan error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	queue := &o.held
	if needs <= o.acked {
		queue = &o.ready
	}
	o.free = o.free || needs == 0
	for _, p := range packets {
		*queue = append(*queue, frame{needs: needs, packet: p})
	}
	if done != nil {
		*queue = append(*queue, frame{needs: needs, done: done})
	}
}

// release sends what need not wait any more. It says so if only the lease is missing: another host may serve by then, so the
// backup has to be asked.
func (o *output) release() (ask bool) {
	o.sending.Lock()
	defer o.sending.Unlock()
	ask = o.take()
	for _, f := range o.leaving {
		if f.done != nil {
			f.done <- nil
		} else {
			_, _ = o.to.Write(f.packet) // a packet that is lost is the network's
		}
	}
	clear(o.leaving)
	return ask
}

func (o *output) take() (ask bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	leased := o.now() < o.until
	o.leaving = o.leaving[:0]
	if leased || o.free { // otherwise none can leave, and a scan for each new packet takes quadratic time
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
	o.ready, o.free = waiting, false
}

// acknowledge notes what the backup has, and for how long it will not serve.
func (o *output) acknowledge(record uint64, until time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked, o.until = record, max(o.until, until)
}

// reset begins with a new backup, or with none.
func (o *output) reset(acked uint64, until time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked, o.until = acked, until
}

// drop forgets what waits. Callers of Do get the reason.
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
