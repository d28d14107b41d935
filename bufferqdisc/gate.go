package bufferqdisc

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// ErrWallClock: a gate's deadline has no monotonic reading. A step of the wall clock would move it.
var ErrWallClock = errors.New("the deadline has no monotonic clock reading; create it with time.Now().Add")

// Gate is a deadline for the output of a guest that no buffer holds: the lease of this host, in
// mode checkpoint and in solo. Until the deadline packets pass; after it they are dropped.
//
//	guest's tap --ingress--> BPF program: before the deadline? --> buffer, or bridge
//
// The kernel keeps the deadline. So the output closes in time even when this process is
// stopped, starved or killed.
//
// A packet counts when the tap receives it from the guest. A packet that has passed may still
// be in the bridge or in a queue behind it; the host that takes over waits for such packets.
//
// A gate comes before the buffer of the same tap. What a relay releases passes the gate once
// more, and is dropped after the deadline. To change from one to the other without a moment in
// which neither is in force:
//
//	from gate to buffer:  Buffer.Hold, then Gate.Close
//	from buffer to gate:  NewGate or Gate.Extend, then Buffer.Open, when the cluster allows it
type Gate struct {
	removing sync.Mutex // orders Close and Abandon, which use kernel; taken before mu
	kernel   *rtnl.Handle
	taps     []*hook.Tap

	mu     sync.Mutex // guards the rest; never held during a netlink call, so that Extend is quick
	shared *bpf.Memory[gateMemory]
	last   GateStats // when shared was closed
	end    error     // ErrClosed or ErrCut, or nil while the gate is in force; changed only under both locks
}

// GateStats says whether a gate is open now, and what it has dropped. A large (GSO) packet
// counts as one.
type GateStats struct {
	Open         bool   `json:"open"`
	Dropped      uint64 `json:"dropped_packets"`
	DroppedBytes uint64 `json:"dropped_bytes"`
}

// NewGate puts a gate on the taps of a guest. It is open until a time; the zero Time means
// closed. It replaces the gate of an earlier process, without a moment in which there is none.
//
// The conditions for a tap are those of Setup, but a tap that an earlier buffer has cut may get
// a gate; ClearBuffer then opens the tap behind it. After an error a tap without a gate has
// none, and a tap that had one has the old or the new gate: Clear removes it.
func NewGate(name string, taps []string, until time.Time) (*Gate, error) {
	h, err := rtnl.Open()
	if err != nil {
		return nil, err
	}
	g, err := newGate(h, taps, until)
	if err != nil {
		return nil, fmt.Errorf("output gate of %s: %w", name, err)
	}
	return g, nil
}

func newGate(h *rtnl.Handle, taps []string, until time.Time) (_ *Gate, err error) {
	g := &Gate{kernel: h}
	var added []*hook.Tap
	defer func() {
		if err != nil {
			for _, t := range added {
				err = errors.Join(err, t.Detach(hook.Gate))
			}
			g.shared.Close()
			h.Close()
		}
	}()
	if g.shared, err = bpf.NewMemory[gateMemory]("gate"); err != nil {
		return nil, err
	}
	if err := g.Extend(until); err != nil {
		return nil, err
	}
	for _, name := range taps {
		t, err := hook.Lookup(h, name)
		if err != nil {
			return nil, err
		}
		g.taps = append(g.taps, t)
	}
	var program struct {
		Gate *ebpf.Program `ebpf:"gate_tap"`
	}
	if err := bpf.Load(&program, bpf.Config{}, g.shared.Shared()); err != nil {
		return nil, err
	}
	defer program.Gate.Close()
	for _, t := range g.taps {
		had, err := t.Has(hook.Gate)
		if err == nil {
			err = t.Attach(hook.Gate, program.Gate)
		}
		if err != nil {
			return nil, err
		}
		if !had {
			added = append(added, t)
		}
	}
	return g, nil
}

// Extend opens the gate until a time and not longer. The zero Time, or a time that has passed,
// closes it at once. All taps follow in the same moment. ErrWallClock refuses a time without a
// monotonic reading.
func (g *Gate) Extend(until time.Time) error {
	deadline, err := leaseDeadline(until)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.end == nil {
		g.shared.Get().deadline.Store(deadline)
	}
	return g.end
}

// leaseDeadline converts the end of a lease for the kernel.
func leaseDeadline(until time.Time) (uint64, error) {
	switch {
	case until.IsZero():
		return 0, nil
	case until == until.Round(0): //nolint:staticcheck // Unlike Equal, this notices the monotonic reading.
		return 0, ErrWallClock
	case mutant.Is(mutant.LeaseWithoutFencing) && time.Until(until) > 0:
		return math.MaxUint64, nil
	}
	return bpf.Deadline(until), nil
}

// Stats may be called at any time.
func (g *Gate) Stats() GateStats {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.statsLocked()
}

func (g *Gate) statsLocked() GateStats {
	if g.end != nil {
		return g.last
	}
	m := g.shared.Get()
	return GateStats{bpf.Now() < m.deadline.Load(), m.dropped.Load(), m.droppedBytes.Load()}
}

// Close removes the gate: from now on the taps are open, or what the buffer makes of them. Only
// when the cluster allows it. After an error some taps may still have their gate, and Close may
// be called again.
func (g *Gate) Close() error {
	g.removing.Lock()
	defer g.removing.Unlock()
	if g.end != nil {
		return nil
	}
	if err := hook.Each(g.taps, func(t *hook.Tap) error { return t.Detach(hook.Gate) }); err != nil {
		return fmt.Errorf("remove the gate: %w", err)
	}
	g.finish(ErrClosed)
	return nil
}

// Abandon closes the gate for good. Nothing passes until Clear, or until another gate takes its
// place. After a Close it does nothing. It cannot fail.
func (g *Gate) Abandon() {
	g.Extend(time.Time{}) // at once, even if a Close is under way
	g.removing.Lock()
	defer g.removing.Unlock()
	if g.end == nil {
		g.finish(ErrCut)
	}
}

func (g *Gate) finish(end error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = g.statsLocked()
	g.last.Open, g.end = false, end
	g.shared.Close()
	g.kernel.Close()
}

// gateMemory is what the gate's program and this process share: struct gate in taps.c.
type gateMemory struct {
	deadline              atomic.Uint64 // see bpf.Deadline
	dropped, droppedBytes atomic.Uint64
}
