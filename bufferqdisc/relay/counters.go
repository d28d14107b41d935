package relay

import (
	"sync/atomic"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
)

// count is of packets and their bytes, and may be read and written at the same time.
type count struct{ packets, bytes atomic.Uint64 }

// total is what a count said at one moment.
type total struct{ packets, bytes uint64 }

func (c *count) load() total { return total{c.packets.Load(), c.bytes.Load()} }

func (c *count) store(t total) {
	c.packets.Store(t.packets)
	c.bytes.Store(t.bytes)
}

func (c *count) add(t total) {
	c.packets.Add(t.packets)
	c.bytes.Add(t.bytes)
}

// batch is how many packets are sent before they are accounted for. The hold program reads the
// counters for each packet, and is slow if another CPU has just written them.
const batch = 64

// account notes that packets were read, and are held no more. What is out never exceeds what came
// in, or there would seem to be no room: a frame with a VLAN tag is longer when it is read.
func (p *Port) account() {
	m := p.memory.Get()
	out, in := m.out.load(), m.in.load()
	m.out.store(total{min(out.packets+p.read.packets, in.packets), min(out.bytes+p.read.bytes, in.bytes)})
	p.sent.add(p.read)
	p.read = total{}
}

// Packets returns the number of packets that were ever held.
func (p *Port) Packets() uint64 { return p.memory.Get().in.packets.Load() }

// Stats may be called while packets are sent.
func (p *Port) Stats() (s hook.Stats, err error) {
	l, err := p.kernel.LinkByIndex(p.hold.Index)
	if err != nil {
		return s, err
	}
	m := p.memory.Get()
	out := m.out.load() // before in, which only grows
	in, dropped := m.in.load(), m.dropped.load()
	refused := p.refused.load() // before sent, for the same reason
	sent := p.sent.load()
	s = hook.Stats{
		HeldPackets: in.packets - out.packets, HeldBytes: in.bytes - out.bytes,
		Released: sent.packets - refused.packets, ReleasedBytes: sent.bytes - refused.bytes,
		Dropped: dropped.packets + refused.packets, DroppedBytes: dropped.bytes + refused.bytes,
	}
	if n := l.Attrs().Statistics; n != nil {
		s.Dropped += n.TxDropped // without room in the hold TAP's queue
	}
	return s, nil
}

// shared is what the programs of a port and this process share: struct relay in taps.c. What is held is what came in and
// is not out.
type shared struct {
	// Written by the programs.
	in      count
	dropped count         // because of a limit
	late    atomic.Uint64 // packets that were released after the deadline, and dropped
	_       [24]byte      // what follows is written by another CPU, and has its own cache line
	// Written by this process.
	out                  count
	maxPackets, maxBytes atomic.Uint64
	deadline             atomic.Uint64 // of what is released, see bpf.Deadline
}

// programs are loaded by New, so that Hold and Cut cannot fail for want of memory.
type programs struct {
	Hold    *ebpf.Program `ebpf:"relay_tap"`
	Release *ebpf.Program `ebpf:"relay_release"`
}
