package vnf

import (
	"errors"
	"fmt"
	"time"
)

// Errors of Do. The turn has either not run, or not been acknowledged by the backup.
var (
	ErrNotServing = errors.New("vnf: this side is not serving")
	ErrBusy       = errors.New("vnf: too much data is waiting for the backup")
)

// New turns are rejected while more than this is waiting for the backup.
const (
	maxPending = 16 << 20 // bytes of the log
	maxHeld    = 64 << 10 // packets
)

// Handle runs one turn for each packet. It is safe for concurrent use. It may modify the packets, but does not keep
// them. Packets are dropped while this instance is not serving, or while too much is waiting for the backup.
func (f *Function) Handle(packets ...[]byte) {
	if f.handler == nil {
		panic("vnf: Handle requires a state with a Packet method; use Do")
	}
	f.handleAll(packets)
	f.pump()
}

func (f *Function) handleAll(packets [][]byte) {
	clock := f.enter()
	defer f.leave()
	if f.admit() != nil {
		f.counters.dropped.Add(uint64(len(packets)))
		return
	}
	for _, p := range packets {
		replay, seed := f.replays(), f.random.Uint64()
		if replay {
			f.packet = append(f.packet[:0], p...) // the handler may modify p
		}
		t := f.begin(clock, seed)
		f.handler.Packet(t, p)
		t.end()
		if replay && len(t.changes) > 0 {
			f.logPacket(t.turn, seed, f.packet)
		} else {
			f.logChanges(t.turn)
		}
		f.queueOutput(t.turn, nil)
	}
}

// Do runs a turn on behalf of a timer, an operator, or a server with its own sockets. If it returns nil, the backup has
// everything that the turn read and wrote, and the caller may reveal the results. After an error, the caller must not
// reveal them: the turn may not have run, and its changes may or may not survive.
func (f *Function) Do(do func(t Turn)) error {
	done := make(chan error, 1)
	if err := f.runTurn(do, done); err != nil {
		return err
	}
	f.pump()
	return <-done
}

func (f *Function) runTurn(do func(t Turn), done chan error) error {
	clock := f.enter()
	defer f.leave()
	if err := f.admit(); err != nil {
		f.counters.dropped.Add(1)
		return err
	}
	t := f.begin(clock, f.random.Uint64())
	do(t)
	t.end()
	f.logChanges(t.turn)
	f.queueOutput(t.turn, done)
	return nil
}

// enter locks mu for one or more turns, starts the watchdog, and returns the time for Turn.Now.
func (f *Function) enter() (clock int64) {
	f.mu.Lock()
	now := time.Now()
	f.busy.Store(int64(now.Sub(f.out.start)))
	return now.UnixNano()
}

// leave unlocks mu, and must be deferred so that it also runs if a handler panics. A partial turn cannot be rolled back
// and must not reach the backup, so this instance stops serving if the turn had changed anything.
func (f *Function) leave() {
	if f.turn.number%2 == 1 {
		f.turn.end()
		if len(f.turn.changes) > 0 {
			f.partial = true
			f.stop(fmt.Errorf("%w: a handler panicked in the middle of its changes", ErrNotServing))
		}
	}
	f.busy.Store(0)
	f.mu.Unlock()
}

// admit returns an error if no turn may start now.
func (f *Function) admit() error {
	switch {
	case f.stopped != nil || len(f.pending) <= maxPending && f.out.waiting() <= maxHeld:
		return f.stopped
	case f.link != nil && f.syncedAt == 0: // give up the initial sync instead of dropping packets
		f.link.end(errors.New("it is too slow for the initial sync"))
		return nil
	}
	return ErrBusy
}

// queueOutput queues a turn's packets and its completion. The caller has held mu since it logged the turn.
func (f *Function) queueOutput(t *turn, done chan error) {
	f.counters.turns.Add(1)
	if len(t.packets) == 0 && done == nil {
		return
	}
	needs := uint64(0)
	if f.syncedAt > 0 {
		needs = max(t.needs, f.syncedAt)
		if len(t.changes) > 0 {
			needs = f.last
		}
	}
	f.out.add(needs, t.packets, done)
}

// pump sends the pending log to the backup, and releases the output that no longer has to wait.
func (f *Function) pump() {
	f.flush()
	if f.out.release() {
		f.requestAck()
		f.flush()
	}
}
