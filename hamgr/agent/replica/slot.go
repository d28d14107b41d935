package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// state is the step of its life that a slot's replica is in. The package comment shows the transitions.
type state int

const (
	empty     state = iota // there is no replica
	opening                // the disks are being opened, and the standby is being started
	receiving              // a connection commits checkpoints
	waiting                // there is no connection, and the managers have not decided yet
	restoring              // the guest is being started from the replica
	releasing              // the replica accepts no new users, and is being freed
	seeding                // there is no replica, but a seed of the guest's disks is being written
)

// slot owns the replica of one guest. Only its goroutine opens, restores and releases that replica, so these steps
// never overlap. The goroutine exits when the slot is empty and nobody needs it.
type slot struct {
	host      *Host
	name      string
	changed   chan struct{} // pulses after a change of the shared fields
	requests  chan func()   // run by the slot's goroutine
	finished  atomic.Uint64 // the generation of the last order that was carried out, or found no replica
	callers   atomic.Int32  // goroutines in Host.call; incremented under Host.mu
	seed      *incomingSeed // nil unless the state is seeding; only the slot's goroutine uses it
	rereads   int           // of a copy that load could not read; likewise
	rereadsOf uint64        // the generation in which they were counted

	// Host.mu guards the rest. Only the slot's goroutine changes state and replica, so it reads them without the lock.
	state       state
	replica     *replica         // nil until it has been opened
	order       *core.Protection // the failover to this host in the guest's current generation, or nil
	cancelTrial func()           // interrupts the trial start that the goroutine is running, if any
}

// call runs f in the goroutine of a guest's slot, and returns its error. It gives up if the slot is busy for longer
// than limit, but always waits for an f that has started.
func (h *Host) call(ctx context.Context, name string, limit time.Duration, f func(*slot) error) error {
	h.mu.Lock()
	s := h.slotLocked(name)
	if s == nil {
		h.mu.Unlock()
		return h.ctx.Err()
	}

	s.callers.Add(1)
	h.mu.Unlock()
	defer wait.Notify(s.changed)
	defer s.callers.Add(-1)

	result := make(chan error, 1)
	select {
	case s.requests <- func() { result <- f(s) }:
		return <-result
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(limit):
		return fmt.Errorf("%s is still busy with an earlier replica of %s", h.node.Name, name)
	}
}

func (s *slot) run() {
	for s.followCluster(); !s.retire(); s.followCluster() {
		var disconnected, failed, died, seeded <-chan struct{}
		if s.seed != nil {
			seeded = s.seed.done
		}

		switch s.state {
		case receiving:
			disconnected = s.replica.stream.Done()
		case waiting: // A merge continues without a connection.
			failed = s.replica.disks.Failed()
		}

		if s.replica != nil && s.replica.qemu != nil {
			died = s.replica.qemu.Ended()
		}
		select {
		case <-s.changed:
		case request := <-s.requests:
			request()
		case <-disconnected:
			s.become(waiting, s.replica)
		case <-failed:
			s.discard() // This reports the failure.
		case <-died:
			s.standbyDied()
		case <-seeded: // The connection stays open, because it still has to send the refusal.
			s.seed = nil
			s.become(empty, nil)
		}
	}
}

// followCluster carries out what the cluster has decided, until nothing is left to do.
func (s *slot) followCluster() {
	h := s.host
	for {
		h.mu.Lock()
		r, known, order, closed := s.replica, h.known, s.order, h.closed
		h.mu.Unlock()
		switch ordered := order != nil && order.Generation != s.finished.Load(); {
		case r != nil && ordered && protocol.TakesOver(h.node.Name, *order, idOf(r.hello)):
			s.restore(*order)
		case r != nil && (closed || r.obsolete(known)):
			s.discard()
		case s.state == waiting && r.hello.IsSingle() && r.conn != nil: // A guest that was shut down sends nothing more.
			s.discard()
		case r == nil && ordered && !closed:
			s.load(*order)
		default:
			return
		}
	}
}

// retire removes the slot from its host if nothing needs it, and reports whether it did.
func (s *slot) retire() bool {
	s.host.mu.Lock()
	defer s.host.mu.Unlock()
	// Until the cluster knows the result of an order, the slot must remember that it has carried it out.
	reported := s.host.known.Protections[s.name].Phase != core.Recovering
	noOrder := s.order == nil || reported && s.order.Generation == s.finished.Load()
	unused := s.state == empty && s.callers.Load() == 0 && (noOrder || s.host.closed)
	if unused {
		delete(s.host.slots, s.name)
	}
	return unused
}

// become is the only place in which the slot's state changes. r is the replica that other goroutines can then find.
func (s *slot) become(next state, r *replica) {
	s.host.mu.Lock()
	s.state, s.replica = next, r
	s.host.mu.Unlock()
	if next == empty {
		wait.Notify(s.host.changed)
	}
}

// open replaces an older replica by a new one for a connection, and lends that to the connection.
func (s *slot) open(c *receiver) error {
	if s.replica != nil && s.replica.hello.Generation >= c.hello.Generation {
		return fmt.Errorf("%s already has a replica of %s of the same or a later generation", s.host.node.Name, s.name)
	}
	s.endSeed()
	s.discard()
	s.become(opening, nil)
	r := newReplica(s.host, c.hello)
	r.conn, r.admitted = c.conn, c.admitted
	if err := r.open(); err != nil {
		r.conn = nil       // The connection still has to send the refusal.
		_ = r.release(nil) // It logs its error, and the primary needs the first one.
		s.become(empty, nil)
		return err
	}

	r.users.Add(1)
	c.replica = r
	s.become(receiving, r)
	return nil
}

// restore runs the guest from the replica. If that fails and the managers cannot be told, the order stays in force, and
// a guest that boots is tried again.
func (s *slot) restore(p core.Protection) {
	s.become(restoring, s.replica)
	if reported := (&restore{replica: s.replica, slot: s, order: p}).run(); reported {
		s.finished.Store(p.Generation)
	}
	s.discard()
}

// standbyDied releases the replica without waiting for the managers. If the OOM killer chose the standby, it gains
// little until the release has freed the memory, and would go on to kill a guest. The managers are told, because the
// primary only notices at its next checkpoint, and its QEMU may hang.
func (s *slot) standbyDied() {
	h, r := s.host, s.replica
	if r.stream.Err() == nil {
		h.work.Go(func() { r.giveUp(h.ctx, "the standby on "+h.node.Name+" has ended") })
	}
	s.discard()
}

// discard releases the replica, unless a failed restore has done that, and empties the slot.
func (s *slot) discard() {
	if s.replica != nil && s.state != releasing {
		s.become(releasing, s.replica)
		_ = s.replica.release(nil) // It logs its error.
	}
	s.become(empty, nil)
}
