// Package plug buffers what a guest's network device sends in the kernel's own sch_plug.
//
//	guest's tap --ingress--> filter: redirect --> ifb, whose qdisc is a plug
//	                                               | open, or released
//	                                               v
//	                       bridge, as if the tap had just received the packet
//
// The filter and the ifb are there from New to Remove; an open plug lets everything through.
// Packets stay in the kernel. They do not need this process: when it dies, the plug stays open
// or holds as before, and LetGo lets go what it holds.
//
// The plug of the kernel (net/sched/sch_plug.c) has limits that shape this package:
//   - It remembers one ended epoch only.
//   - When its ifb is set down, it loses its packets but not their number. The next release
//     would let go packets of the epoch under way. So Check refuses it.
//   - Its state cannot be read. So the epochs of another process cannot be told apart.
package plug

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/mutant"
)

// Port is the buffer of one tap. See bufferqdisc.port for its methods.
type Port struct {
	tap    *hook.Tap
	ifb    *ifb
	watch  *hook.Watch
	notice int // a packet socket, see newNotice; -1: none

	packets uint64        // see Packets
	bypass  *ebpf.Program // nil without AddBypass
}

// New makes an open buffer for a tap, which holds at most so many bytes. After an error there
// is none.
func New(h hook.Kernel, tap string, limitBytes int) (_ *Port, err error) {
	p := &Port{notice: -1}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("plug: %w", err), p.Remove())
			p.close()
		}
	}()
	t, err := hook.Find(h, tap)
	if err != nil {
		return nil, err
	}
	if err := Remove(h, tap); err != nil { // of an earlier process; no filter redirects to it
		return nil, err
	}
	if p.watch, err = hook.NewWatch(h); err != nil {
		return nil, err
	}
	if p.notice, err = newNotice(t.Index); err != nil {
		return nil, err
	}
	if p.ifb, err = newIFB(h, ifbName(tap), uint32(limitBytes)); err != nil {
		return nil, err
	}
	if err := p.ifb.tell(actReleaseIndefinite); err != nil {
		return nil, err
	}
	p.tap = t
	return p, t.AttachRedirect(p.ifb.index)
}

// Hold begins with an empty queue: the plug would count packets from before to no epoch, and
// release all later ones too late.
func (p *Port) Hold() error {
	err := p.intact()
	if err != nil && !errors.Is(err, hook.ErrInTheWay) {
		err = p.repair()
	}
	if err != nil {
		return err
	}
	if err := p.ifb.drain(); err != nil {
		return err
	}
	if err := p.ifb.tell(actBuffer); err != nil {
		return err
	}
	_, err = p.watch.Look(p.tap.Index, p.ifb.index) // forget the events that Hold caused
	return err
}

func (p *Port) EndEpoch() error {
	if mutant.Is(mutant.SecondBuffer) {
		p.ifb.tell(actBuffer)
	}
	forget(p.notice)
	return p.ifb.tell(actBuffer)
}

// SetLimit changes how many bytes are held at most.
func (p *Port) SetLimit(bytes int) error {
	p.ifb.limit = uint32(bytes)
	return p.ifb.kernel.Execute(message(p.ifb.index, false, qopt{actLimit, p.ifb.limit}))
}

// Notice is a socket's that hears what the guest sends.
func (p *Port) Notice() int { return p.notice }

func (p *Port) close() {
	p.watch.Close()
	p.bypass.Close()
	if p.notice >= 0 {
		unix.Close(p.notice)
		p.notice = -1
	}
}

// Release may be repeated: a plug that has released its ended epoch has no other.
func (p *Port) Release(until time.Time) error {
	if !time.Now().Before(until) {
		return fmt.Errorf("%s: %w", p.tap.Name, hook.ErrLate)
	}
	return p.ifb.tell(actReleaseOne)
}

func (p *Port) Open() error {
	if err := p.ifb.repair(); err != nil {
		return err
	}
	return p.ifb.tell(actReleaseIndefinite)
}

func (p *Port) Check() error {
	c, err := p.watch.Look(p.tap.Index, p.ifb.index)
	if c.Down {
		return errors.Join(fmt.Errorf("%w: %s went down and lost its buffered packets", hook.ErrLost, p.ifb.name), err)
	}
	if !c.Touched {
		return nil
	}
	if err := p.intact(); err != nil {
		return errors.Join(err, p.repair())
	}
	return nil
}

// intact finds out whether our filter is on the tap, and no other, and the plug on the ifb.
func (p *Port) intact() error {
	if err := p.tap.Intact(); err != nil {
		return err
	}
	to, err := p.tap.RedirectedTo()
	if err == nil && to != p.ifb.index {
		err = fmt.Errorf("%w: the filter was removed from %s", hook.ErrLost, p.tap.Name)
	}
	if err != nil {
		return err
	}
	plugged, err := p.ifb.plugged()
	if err == nil && !plugged {
		err = fmt.Errorf("%w: the plug qdisc was removed from %s", hook.ErrLost, p.ifb.name)
	}
	return err
}

// repair puts back what is missing. A new plug holds.
func (p *Port) repair() error {
	err := p.ifb.repair()
	to, e := p.tap.RedirectedTo()
	if e == nil && to != p.ifb.index {
		e = p.tap.AttachRedirect(p.ifb.index)
	}
	return errors.Join(err, e, p.attachBypass())
}

func (p *Port) Remove() error {
	if p.tap != nil {
		if err := p.tap.Detach(hook.Buffer); err != nil {
			return err
		}
	}
	if p.ifb != nil {
		if err := p.ifb.drain(); err != nil && !hook.IsGone(err) {
			return err
		}
		if err := p.ifb.remove(); err != nil {
			return err
		}
	}
	p.close()
	return nil
}

// Cut removes the ifb and leaves the filter: a redirect to a device that is gone drops the packet.
func (p *Port) Cut() error {
	p.close()
	if err := p.ifb.remove(); err != nil {
		return errors.Join(err, p.ifb.tell(actBuffer)) // then it holds what comes
	}
	return nil
}

// Leave leaves everything to the kernel.
func (p *Port) Leave() error {
	p.close()
	return nil
}

// Stop has nothing to do: a plug lets packets go by one system call.
func (p *Port) Stop() {}

// Stats may be called while packets are held or released.
func (p *Port) Stats() (s hook.Stats, err error) {
	s, _, err = p.ifb.counters()
	return s, err
}
