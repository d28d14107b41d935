// Package relay buffers what a guest's network device sends where the kernel has no sch_plug.
// Packets are held in the queue of a TAP device, and pass through this process when they are
// released.
//
//	guest's tap --ingress--> filter: no mark, redirect --> hold TAP: packets, end of epoch, ...
//	                                                          | read, when released
//	                                                          v
//	guest's tap <--ingress-- filter: mark, redirect <-- release TAP <-- write
//	     `--> filter: mark, pass --> bridge, as if the tap had just received the packet
//
// The tap stays in its bridge, and what comes in for the guest is not touched. Both TAPs carry
// vnet headers, so that large (GSO) packets stay whole and checksums stay offloaded.
//
// The end of an epoch is a frame of ours in the queue of the hold TAP. To put it there takes the
// same short time however much is held, and nothing is read while the guest runs an epoch.
//
// The filter is on the guest's tap only while packets are held. So an open buffer costs nothing,
// and when this process dies, an open guest keeps its network. The two TAPs live as long as this
// process. The filter stays, and a redirect to a device that is gone drops the packet: a process
// that dies while it holds loses what it held, and nothing passes any more. bpf-helpers(7);
// kernel net/core/filter.c, drivers/net/tun.c.
package relay

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	// queueLen is how many packets a TAP's queue has room for. Fewer are held, so that the end of
	// an epoch always finds room.
	queueLen   = 32000
	maxPackets = queueLen - 1000
)

// Port is the buffer of one tap. See bufferqdisc.port for its methods.
type Port struct {
	kernel  *rtnl.Handle
	tap     *hook.Tap // the guest's
	hold    *tapdev.Device
	release *tapdev.Device
	back    *hook.Tap // the release TAP, for its filter
	watch   *hook.Watch
	marker  *marker
	memory  *bpf.Memory[shared]
	config  bpf.Config
	program programs
	drop    *ebpf.Program // lets nothing pass

	stopped atomic.Bool // by Stop: no packet is sent any more

	sent, refused count // packets that were read, and those of them that the kernel refused to send

	ended   bool   // the end of an epoch is in the hold TAP's queue
	before  total  // what had come in when that epoch ended
	pending []byte // the oldest packet held, if it was read and could not be sent; else nil
	read    total  // not accounted for yet
	buf     []byte
}

// New makes an open buffer for a tap, which holds at most so many bytes. It changes nothing on
// the tap. After an error there is none.
func New(h hook.Kernel, tap string, limitBytes int) (_ *Port, err error) {
	p := &Port{kernel: h, buf: make([]byte, tapdev.MaxRead)}
	defer func() {
		if err != nil {
			p.close()
			err = fmt.Errorf("relay: %w", err)
		}
	}()
	if p.tap, err = hook.Find(h, tap); err != nil {
		return nil, err
	}
	if p.watch, err = hook.NewWatch(h); err != nil {
		return nil, err
	}
	if p.memory, err = bpf.NewMemory[shared]("relay"); err != nil {
		return nil, err
	}
	p.memory.Get().maxPackets.Store(maxPackets)
	p.memory.Get().maxBytes.Store(uint64(limitBytes))
	if p.hold, err = tapdev.Open(h, hook.DeviceName("hh", tap), queueLen); err != nil {
		return nil, err
	}
	if p.marker, err = newMarker(p.hold.Index); err != nil {
		return nil, err
	}
	if p.release, err = tapdev.Open(h, hook.DeviceName("hr", tap), queueLen); err != nil {
		return nil, err
	}
	// The mark tells released packets from new ones. It is random, so that nobody else's packets
	// pass. The guest cannot set it: a mark is beside a packet, not in it.
	p.config = bpf.Config{Mark: bpf.NewMark(), Hold: uint32(p.hold.Index), Target: uint32(p.tap.Index)}
	if err = bpf.Load(&p.program, p.config, p.memory.Shared()); err != nil {
		return nil, err
	}
	if p.drop, err = bpf.Always(bpf.Drop); err != nil {
		return nil, err
	}
	p.back = hook.On(h, p.release.Link())
	return p, p.back.Attach(hook.Buffer, p.program.Release)
}

func (p *Port) Hold() error {
	if err := p.tap.Inspect(); err != nil {
		return err
	}
	if err := p.sendAll(); err != nil { // a packet may have been on its way here when Open ended
		return err
	}
	if err := p.repair(); err != nil {
		return err
	}
	_, err := p.watch.Look(p.tap.Index, p.hold.Index, p.release.Index) // forget the events that Hold caused
	return err
}

func (p *Port) EndEpoch() error {
	p.before = p.memory.Get().in.load()
	if err := p.marker.send(); err != nil {
		return fmt.Errorf("%w: the end of an epoch in %s: %w", hook.ErrLost, p.hold.Name, err)
	}
	p.ended = true
	return nil
}

// Release has its deadline kept by the kernel, whatever becomes of this process.
func (p *Port) Release(until time.Time) error {
	deadline := bpf.Deadline(until)
	p.memory.Get().deadline.Store(deadline)
	if bpf.Now() >= deadline {
		return fmt.Errorf("%s: %w", p.tap.Name, hook.ErrLate)
	}
	return p.sendEpoch()
}

// Open gives the tap its direct path: first goes what is held, then newer packets. Packets that
// were on their way to the hold TAP meanwhile follow.
func (p *Port) Open() error {
	if err := p.repairDevices(); err != nil {
		return err
	}
	if err := p.sendAll(); err != nil {
		return err
	}
	if err := p.tap.Detach(hook.Buffer); err != nil {
		return err
	}
	return p.sendAll()
}

func (p *Port) Check() error {
	c, err := p.watch.Look(p.tap.Index, p.hold.Index, p.release.Index)
	if c.Down {
		return errors.Join(fmt.Errorf("%w: a device of the buffer of %s was down", hook.ErrLost, p.tap.Name), err, p.repair())
	}
	if !c.Touched {
		return nil
	}
	if err := p.intact(); err != nil {
		return errors.Join(err, p.repair())
	}
	return nil
}

// intact finds out whether our filters are where they belong, and no other filter on the tap.
func (p *Port) intact() error {
	if err := p.tap.Intact(); err != nil {
		return err
	}
	if err := errors.Join(p.hold.Intact(p.kernel), p.release.Intact(p.kernel)); err != nil {
		return err
	}
	for _, t := range []*hook.Tap{p.tap, p.back} {
		if there, err := t.Has(hook.Buffer); err != nil || !there {
			return errors.Join(err, fmt.Errorf("%w: the filter was removed from %s", hook.ErrLost, t.Name))
		}
	}
	return nil
}

// repair puts everything where it belongs while packets are held.
func (p *Port) repair() error {
	if err := p.repairDevices(); err != nil {
		return err
	}
	return p.tap.Attach(hook.Buffer, p.program.Hold)
}

func (p *Port) repairDevices() error {
	for _, d := range []*tapdev.Device{p.hold, p.release} {
		if err := d.Repair(p.kernel); err != nil {
			return err
		}
	}
	if there, err := p.back.Has(hook.Buffer); err == nil && there {
		return nil
	}
	return p.back.Attach(hook.Buffer, p.program.Release)
}

func (p *Port) Remove() error {
	p.close()
	return nil
}

// Cut has the tap drop everything. If that fails while packets were held, the filter is still
// there, and drops everything once the hold TAP is gone.
func (p *Port) Cut() error {
	err := p.tap.Attach(hook.Buffer, p.drop)
	p.close()
	return hook.IgnoreGone(err)
}

// Leave is Cut: what this process holds ends with it.
func (p *Port) Leave() error { return p.Cut() }

// SetLimit changes how many bytes are held at most.
func (p *Port) SetLimit(bytes int) error {
	p.memory.Get().maxBytes.Store(uint64(bytes))
	return nil
}

// Notice is the hold TAP's: there is nothing in its queue but what the guest has sent since the last epoch was released.
func (p *Port) Notice() int { return p.hold.FD() }

func (p *Port) Stop() { p.stopped.Store(true) }

// close removes both TAPs, and with them the filter of the release TAP.
func (p *Port) close() {
	p.hold.Close()
	p.release.Close()
	p.marker.close()
	p.memory.Close()
	p.watch.Close()
	p.program.Hold.Close() // may be nil, as all of these
	p.program.Release.Close()
	p.drop.Close()
}

// sendEpoch sends on what the guest has sent up to the end of an epoch.
func (p *Port) sendEpoch() error {
	defer p.account()
	for p.ended {
		packet, err := p.next()
		if err == unix.EAGAIN && mutant.Is(mutant.SecondBuffer) {
			break
		}
		if err != nil {
			return fmt.Errorf("%w: %s has no end of an epoch: %w", hook.ErrLost, p.hold.Name, err)
		}
		if !p.marker.is(packet) {
			if err := p.send(packet); err != nil {
				return err
			}
		} else if !mutant.Is(mutant.SecondBuffer) {
			p.ended = false
			p.account()
			p.memory.Get().out.store(p.before) // a packet that is missing is held no more
		}
	}
	return nil
}

// maxSend limits sendAll, should the guest send faster than this process.
const maxSend = 4 * queueLen

// sendAll sends on all that is held, of whichever epoch. It has no deadline.
func (p *Port) sendAll() error {
	defer p.account()
	p.memory.Get().deadline.Store(math.MaxUint64)
	for range maxSend {
		packet, err := p.next()
		if err == unix.EAGAIN {
			break
		}
		if err != nil {
			return fmt.Errorf("%w: read %s: %w", hook.ErrLost, p.hold.Name, err)
		}
		if p.marker.is(packet) {
			continue
		}
		if err := p.send(packet); err != nil {
			return err
		}
	}
	p.ended = false
	return nil
}

// next is the oldest packet held, or the end of an epoch. EAGAIN: there is none.
func (p *Port) next() ([]byte, error) {
	if p.pending != nil {
		return p.pending, nil
	}
	return p.hold.Read(p.buf)
}

// send sends a packet on. After an error the packet is still held. A packet that the kernel refuses
// is lost, as networks lose packets, and counted.
func (p *Port) send(packet []byte) error {
	refused, err := p.write(packet)
	if err != nil {
		if p.pending == nil {
			p.pending = slices.Clone(packet)
		}
		return err
	}
	p.pending = nil
	size := uint64(len(packet) - tapdev.VnetLen)
	p.read.packets++
	p.read.bytes += size
	if refused || p.read.packets == batch {
		p.account()
	}
	if refused {
		p.refused.add(total{1, size})
	}
	return nil
}

func (p *Port) write(packet []byte) (refused bool, err error) {
	if p.stopped.Load() {
		return false, hook.ErrCut
	}
	late := &p.memory.Get().late
	before := late.Load()
	err = p.release.Write(packet)
	switch {
	case errors.Is(err, unix.EBADFD) || errors.Is(err, unix.EIO):
		return false, fmt.Errorf("%w: write %s: %w", hook.ErrLost, p.release.Name, err)
	case late.Load() != before: // the release TAP's filter has dropped it
		return false, fmt.Errorf("%s: %w", p.tap.Name, hook.ErrLate)
	}
	return err != nil, nil
}
