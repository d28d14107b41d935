package bufferqdisc

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/internal/unbuffered"
)

// Bypass lets selected packets pass a buffer that holds, without waking AwaitOutput. Like a Gate, it has a deadline
// that the kernel enforces, so it closes even if this process is stopped. After the deadline, the packets are held like
// all others. A Gate on the same tap comes first.
//
// A Bypass ends with its buffer. Its methods may be called from any goroutine.
type Bypass struct {
	buffer    *buffer
	installed bool // guarded by the buffer's locks

	mu     sync.Mutex                // never held during a netlink call, so that Extend is quick
	shared *bpf.Memory[bypassMemory] // nil until something is selected; changed under mu and the buffer's locks
}

// bypassMemory is struct bypass in taps.c.
type bypassMemory struct {
	deadline  atomic.Uint64
	bfd, vrrp atomic.Bool
	ports     [unbuffered.MaxRanges]atomic.Uint32
}

// BypassOf returns the bypass of a buffer from Setup, and otherwise nil. It is closed until Select and Extend are called.
func BypassOf(of Buffer) *Bypass {
	if b, ok := of.(*buffer); ok {
		return &b.bypass
	}
	return nil
}

// Select replaces the traffic that may pass. Its entries are udp:PORT, udp:FIRST-LAST, bfd and vrrp. The first call
// installs the filters, so a buffer that never uses them does not pay for them.
func (y *Bypass) Select(traffic []string) error {
	selected, err := unbuffered.Parse(traffic)
	if err != nil {
		return fmt.Errorf("unbuffered traffic: %w", err)
	}
	defer y.buffer.lockAll()()
	if err := y.install(); err != nil {
		return fmt.Errorf("install the filter for unbuffered traffic: %w", err)
	}
	m := y.shared.Get()
	m.bfd.Store(selected.BFD)
	m.vrrp.Store(selected.VRRP)
	var ranges [unbuffered.MaxRanges]unbuffered.Ports
	copy(ranges[:], selected.UDP)
	for i, r := range ranges {
		m.ports[i].Store(uint32(r.First)<<16 | uint32(r.Last))
	}
	return nil
}

func (y *Bypass) install() (err error) {
	b := y.buffer
	if err := b.usableLocked(); err != nil || y.installed {
		return err
	}
	y.mu.Lock()
	if y.shared == nil {
		y.shared, err = bpf.NewMemory[bypassMemory]("bypass")
	}
	y.mu.Unlock()
	if err != nil {
		return err
	}
	if b.state == holding { // A new filter would hide that somebody has removed the old one.
		if err := b.each(port.Check); err != nil {
			return b.breakLocked(err)
		}
	}
	err = b.each(func(p port) error { return p.AddBypass(y.shared.Shared()) })
	y.installed = err == nil
	return err
}

// Extend keeps the bypass open until a time, as Gate.Extend does. It has no effect before Select.
func (y *Bypass) Extend(until time.Time) error {
	deadline, err := leaseDeadline(until)
	y.setDeadline(deadline)
	return err
}

func (y *Bypass) setDeadline(deadline uint64) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if m := y.shared.Get(); m != nil {
		m.deadline.Store(deadline)
	}
}

// close ends the bypass for good. A plug's filter outlives its buffer, so it must not keep a deadline.
func (y *Bypass) close() {
	y.mu.Lock()
	defer y.mu.Unlock()
	if m := y.shared.Get(); m != nil {
		m.deadline.Store(0)
	}
	y.shared.Close()
}
