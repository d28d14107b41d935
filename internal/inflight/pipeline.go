// Package inflight lets a bulk job keep a device busy without harming the guests that use it too.
//
// A Pipeline keeps several requests in flight, but no more than the device serves without a long queue. A Yielder makes
// the job rest while it measurably slows a guest down. Each belongs to one goroutine at a time.
package inflight

import (
	"cmp"
	"time"
)

const (
	// Depth is the largest number of requests in flight. With requests of at most RequestSize bytes, it bounds the memory
	// of a job. It leaves one of the 16 requests that QEMU's NBD server takes at a time for other questions.
	Depth = 15
	// RequestSize is the largest number of bytes in an ordinary request.
	RequestSize = 1 << 20

	initialDepth = 4

	// The depth shrinks while requests take longer than both maxQueueing and slowFactor times a request that had no other
	// ahead of it. Another program's request then waits for about that long.
	maxQueueing, slowFactor = 25 * time.Millisecond, 3
	// These replace them in a Brief pipeline.
	briefQueueing, briefFactor = 8 * time.Millisecond, 2
)

// Pipeline runs requests concurrently, and completes them in order. The zero value is ready to use, and so is one
// whose Wait or Close has returned. It keeps what it has learned about the device.
type Pipeline struct {
	// MaxDepth replaces Depth unless it is 0. It bounds the memory of requests that are larger than RequestSize.
	MaxDepth int
	// Brief gives up some speed for a shorter queue. Set it if a guest has to wait for all requests in flight.
	Brief bool

	pending []*request // the oldest first
	depth   int
	alone   time.Duration // the latency of the last request that had no other ahead of it
}

type request struct {
	ended    chan struct{}
	err      error         // valid once ended is closed
	took     time.Duration // likewise
	first    bool          // no other was in flight when it began
	place    int           // one more than the number of requests that the device was working on then
	complete []func() error
}

// Go runs work in a goroutine of its own, as soon as the device can take another request. A later call of Go or Wait runs
// complete in the caller's goroutine, after work and all earlier requests have succeeded. complete may be nil.
//
// An error belongs to an earlier request. The pipeline is then closed, and work does not run.
func (p *Pipeline) Go(work, complete func() error) error {
	if p.depth == 0 {
		p.depth = initialDepth
	}
	for len(p.pending) >= min(p.depth, p.maxDepth()) {
		if err := p.completeOldest(); err != nil {
			return err
		}
	}

	r := &request{ended: make(chan struct{}), first: len(p.pending) == 0, place: p.running() + 1}
	if complete != nil {
		r.complete = append(r.complete, complete)
	}
	p.pending = append(p.pending, r)
	started := make(chan struct{})
	go func() {
		defer close(r.ended)
		began := time.Now()
		close(started)
		r.err = work()
		r.took = time.Since(began)
	}()
	<-started // The runtime would start the newest goroutine first, and make a hard disk seek back and forth.
	return nil
}

// Then runs complete after all requests so far have completed, which may be immediately.
func (p *Pipeline) Then(complete func() error) error {
	if len(p.pending) == 0 {
		return complete()
	}
	last := p.pending[len(p.pending)-1]
	last.complete = append(last.complete, complete)
	if len(last.complete) > Depth { // The steps must not pile up without a limit.
		return p.Wait()
	}
	return nil
}

// Wait completes all requests. After an error, the pipeline is closed.
func (p *Pipeline) Wait() error {
	for len(p.pending) > 0 {
		if err := p.completeOldest(); err != nil {
			return err
		}
	}
	return nil
}

// Close waits for the work in flight, and completes none of it.
func (p *Pipeline) Close() {
	for _, r := range p.pending {
		<-r.ended
	}
	p.pending = nil
}

func (p *Pipeline) maxDepth() int { return cmp.Or(p.MaxDepth, Depth) }

func (p *Pipeline) running() (n int) {
	for _, r := range p.pending {
		select {
		case <-r.ended:
		default:
			n++
		}
	}
	return n
}

// adapt sets the depth after a request has ended.
func (p *Pipeline) adapt(r *request) {
	if r.first {
		p.alone = r.took
	}
	switch {
	case p.Brief: // Single steps would overshoot, because a latency is known only a whole queue later.
		limit := max(briefQueueing, briefFactor*p.alone)
		fits := int(time.Duration(r.place) * limit / max(r.took, 1))
		if fits > p.depth || r.took > limit {
			p.depth = min(p.depth+1, fits)
		}
	case r.took > max(maxQueueing, slowFactor*p.alone):
		p.depth--
	default:
		p.depth++
	}
	p.depth = min(max(p.depth, 1), p.maxDepth())
}

func (p *Pipeline) completeOldest() error {
	r := p.pending[0]
	<-r.ended
	p.pending[0], p.pending = nil, p.pending[1:]
	p.adapt(r)

	err := r.err
	for i := 0; err == nil && i < len(r.complete); i++ {
		err = r.complete[i]()
	}
	if err != nil {
		p.Close()
	}
	return err
}
