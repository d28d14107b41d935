package bufferqdisc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/share"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// port is the buffer of one tap, of one kind: plug.Port or relay.Port. Its methods are called one
// at a time, but for Stop and Stats.
type port interface {
	// Hold holds what the guest sends from now on. It refuses a tap with filters of others.
	Hold() error
	// EndEpoch marks the end of an epoch, behind all that the guest has sent. The guest stands
	// still: EndEpoch takes the same short time however much is held.
	EndEpoch() error
	// Release lets go what the guest sent in the ended epoch, in order, until a time. After an
	// error, which may be ErrLate, the rest is held, and Release may be called again.
	Release(until time.Time) error
	// Open lets everything go, in order, and holds no more. It repairs what it needs for that.
	Open() error
	// Check finds out whether somebody else has changed the port since Hold: ErrLost or
	// ErrInTheWay. It repairs the port so that it holds.
	Check() error
	// Remove removes an open port. After an error it may be called again.
	Remove() error
	// Cut removes the port and drops what it holds. The tap lets nothing pass any more.
	Cut() error
	// Leave is for the end of this process. The kernel keeps what it can hold without the process,
	// and the tap lets nothing pass.
	Leave() error
	// Stop ends a Release or Open that is under way in another goroutine, and makes later ones fail.
	Stop()
	// Notice is a descriptor that poll(2) finds readable while the guest has sent something since the end of the last epoch, if
	// that was released. It is the port's own, and the same for as long as it is there.
	Notice() int
	// Packets returns a counter that grows with each packet that the guest sends while the port holds. It is cheap.
	Packets() uint64
	// AddBypass lets the packets pass that the memory of a Bypass selects. After an error it may be called again.
	AddBypass(shared map[string]*ebpf.Map) error
	// SetLimit changes how many bytes are held at most. It neither drops nor releases what is held already.
	SetLimit(bytes int) error
	// Stats has all but Backend and Holding.
	Stats() (Stats, error)
}

// buffer is the state machine of a Buffer.
//
//	                  .--EndEpoch, Release--.
//	          Hold    v                     |
//	open ----------> holding --------------'
//	  ^ <--Open------   |
//	  |                 | EndEpoch, Open or a check failed
//	  |                 v
//	  `-----Open----- broken: holds, but no epoch ends or is released
//
//	open     --Teardown--> closed (holding and broken: Open comes first)
//	any of these three --Abandon--> cut: nothing passes, and Clear alone changes that
type buffer struct {
	ports   []port
	output  *output
	kernel  *rtnl.Handle // the ports use it
	backend string
	bypass  Bypass
	share   *share.Share // of the host's memory for held output

	// sending is held by every method that lets packets go or changes the state, and taken before
	// mu. EndEpoch and Stats do not take it.
	sending sync.Mutex
	mu      sync.Mutex // guards the rest; not held while Release sends
	state   state
	reason  error // why the state is broken
	epoch   Epoch // the one under way
	ended   bool  // the epoch before it has ended and is not released
	last    Stats
	limit   int // the share that the ports were last given, in bytes
}

type state int

const (
	open state = iota
	holding
	broken
	cut
	closed
)

// newBuffer makes an open buffer, or changes nothing. The kernel and the share are its own from now on.
func newBuffer(h *rtnl.Handle, s *share.Share, backend string, taps []string, newPort func(tap string, limit int) (port, error),
) (*buffer, error) {
	b := &buffer{kernel: h, share: s, limit: s.Bytes(), backend: backend, epoch: 1}
	b.bypass.buffer = b
	undo := func(err error) (*buffer, error) {
		err = errors.Join(err, b.each(port.Remove))
		h.Close()
		s.Leave()
		return nil, err
	}
	for _, t := range taps {
		p, err := newPort(t, b.limit/len(taps))
		if err != nil {
			return undo(err)
		}
		b.ports = append(b.ports, p)
	}
	var err error
	if b.output, err = newOutput(b.ports); err != nil {
		return undo(err)
	}
	return b, nil
}

// followShareLocked gives the ports a changed share. After a failure, the next call tries again.
func (b *buffer) followShareLocked() {
	limit := b.share.Bytes()
	if limit != b.limit && b.each(func(p port) error { return p.SetLimit(limit / len(b.ports)) }) == nil {
		b.limit = limit
	}
}

// lockAll takes both locks, in the required order.
func (b *buffer) lockAll() (unlock func()) {
	b.sending.Lock()
	b.mu.Lock()
	return func() {
		b.mu.Unlock()
		b.sending.Unlock()
	}
}

func (b *buffer) AwaitOutput(ctx context.Context, until time.Time) (bool, error) {
	return b.output.await(ctx, until)
}

func (b *buffer) Hold() error {
	defer b.lockAll()()
	if err := b.usableLocked(); err != nil || b.state == holding {
		return err
	}
	b.followShareLocked()
	err := b.each(port.Hold)
	b.state, b.ended = holding, false
	if err == nil {
		return nil
	}
	err = b.breakLocked(fmt.Errorf("hold: %w", err))
	return errors.Join(err, b.openLocked())
}

func (b *buffer) EndEpoch() (Epoch, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usableLocked(); err != nil {
		return 0, err
	}
	if b.state == holding {
		if b.ended {
			return 0, fmt.Errorf("end epoch %d: %w", b.epoch, ErrNotReleased)
		}
		err := b.each(port.Check)
		if err == nil {
			err = b.each(port.EndEpoch)
		}
		if err != nil {
			return 0, b.breakLocked(fmt.Errorf("end epoch %d: %w", b.epoch, err))
		}
		b.ended = true
	}
	b.epoch++
	return b.epoch - 1, nil
}

func (b *buffer) Release(e Epoch, until time.Time) error {
	b.sending.Lock()
	defer b.sending.Unlock()
	held, err := b.mayRelease(e)
	if err == nil && held {
		err = b.each(func(p port) error { return p.Release(until) })
	}
	if err != nil {
		return fmt.Errorf("release %d: %w", e, err)
	}
	if held {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.ended = false
		b.followShareLocked()
	}
	return nil
}

// mayRelease says whether an epoch is held and may go.
func (b *buffer) mayRelease(e Epoch) (held bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.usableLocked(); err != nil {
		return false, err
	}
	if e >= b.epoch {
		return false, fmt.Errorf("%w; %d is under way", ErrNotEnded, b.epoch)
	}
	if b.state == open || !b.ended || e != b.epoch-1 {
		return false, nil // it has gone already
	}
	if err := b.each(port.Check); err != nil {
		return false, b.breakLocked(err)
	}
	return true, nil
}

func (b *buffer) Open() error {
	defer b.lockAll()()
	return b.openLocked()
}

func (b *buffer) openLocked() error {
	switch b.state {
	case open:
		return nil
	case cut:
		return ErrCut
	case closed:
		return ErrClosed
	}
	if err := b.each(port.Open); err != nil {
		return b.breakLocked(fmt.Errorf("open: %w", err))
	}
	b.state, b.ended = open, false
	return nil
}

func (b *buffer) Teardown() error {
	defer b.lockAll()()
	return b.teardownLocked()
}

func (b *buffer) teardownLocked() error {
	if b.state == closed {
		return nil
	}
	if err := b.openLocked(); err != nil {
		return err
	}
	b.statsLocked()
	if err := b.each(port.Remove); err != nil {
		return err
	}
	b.finishLocked(closed)
	return nil
}

func (b *buffer) Abandon() error {
	b.bypass.setDeadline(0)
	for _, p := range b.ports {
		p.Stop()
	}
	defer b.lockAll()()
	if b.state == cut || b.state == closed {
		return nil
	}
	s := b.statsLocked()
	s.Dropped += s.HeldPackets
	s.DroppedBytes += s.HeldBytes
	s.HeldPackets, s.HeldBytes = 0, 0
	b.last = s
	err := b.each(port.Cut)
	b.finishLocked(cut)
	return err
}

func (b *buffer) Leave() error {
	defer b.lockAll()()
	switch b.state {
	case open:
		return b.teardownLocked()
	case cut, closed:
		return nil
	}
	b.statsLocked()
	err := b.each(port.Leave)
	b.finishLocked(cut)
	return err
}

func (b *buffer) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.statsLocked()
}

// statsLocked sums up the ports. If one does not answer, it has the sum of the last time.
func (b *buffer) statsLocked() Stats {
	b.last.Holding = b.state != open && b.state != closed
	if b.state == cut || b.state == closed {
		return b.last
	}
	sum := Stats{Backend: b.backend, Holding: b.last.Holding}
	for _, p := range b.ports {
		s, err := p.Stats()
		if err != nil {
			return b.last
		}
		sum.HeldPackets += s.HeldPackets
		sum.HeldBytes += s.HeldBytes
		sum.Released += s.Released
		sum.ReleasedBytes += s.ReleasedBytes
		sum.Dropped += s.Dropped
		sum.DroppedBytes += s.DroppedBytes
	}
	b.last = sum
	return sum
}

// usableLocked is an error in the states in which no epoch can be held.
func (b *buffer) usableLocked() error {
	switch b.state {
	case broken:
		return b.reason
	case cut:
		return ErrCut
	case closed:
		return ErrClosed
	}
	return nil
}

func (b *buffer) breakLocked(reason error) error {
	b.state, b.reason = broken, reason
	return reason
}

func (b *buffer) finishLocked(s state) {
	b.state = s
	b.share.Leave()
	b.bypass.close()
	b.output.epoll.Close()
	b.kernel.Close()
}

// each calls a method of all ports, also after an error of one.
func (b *buffer) each(do func(port) error) error { return hook.Each(b.ports, do) }
