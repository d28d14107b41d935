package plug

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// drainTime limits the wait for an open plug to become empty.
	drainTime = 5 * time.Second
	// returnTime limits the wait for packets on their way from the plug back to the tap.
	returnTime = 100 * time.Millisecond
)

// ifb is an intermediate functional block device, whose root qdisc is a plug.
type ifb struct {
	kernel *rtnl.Handle
	name   string
	index  int
	limit  uint32 // bytes held at most
}

// prefix begins the names of our ifbs.
const prefix = "hp"

func ifbName(tap string) string { return hook.DeviceName(prefix, tap) }

func linkOf(name string) *netlink.Ifb {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return &netlink.Ifb{LinkAttrs: a}
}

// newIFB makes an ifb whose plug holds. After an error there is none.
func newIFB(h *rtnl.Handle, name string, limit uint32) (_ *ifb, err error) {
	if err := h.LinkAdd(linkOf(name)); err != nil {
		if !errors.Is(err, unix.EEXIST) {
			h.LinkDel(linkOf(name)) // it may be there, if only the kernel's answer was lost
		}
		return nil, fmt.Errorf("ifb %s (modprobe ifb): %w", name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, h.LinkDel(linkOf(name)))
		}
	}()
	l, err := h.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("ifb %s: %w", name, err)
	}
	d := &ifb{kernel: h, name: name, index: l.Attrs().Index, limit: limit}
	if err := hook.Quiet(h, l); err != nil {
		return nil, err
	}
	if err := d.plug(); err != nil {
		return nil, err
	}
	if err := h.LinkSetUp(l); err != nil {
		return nil, fmt.Errorf("ifb %s: %w", name, err)
	}
	return d, nil
}

// findIFB returns the ifb of that name, or nil.
func findIFB(h *rtnl.Handle, name string) (*ifb, error) {
	l, err := h.LinkByName(name)
	if hook.IsGone(err) || err == nil && l.Type() != "ifb" {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ifb %s: %w", name, err)
	}
	return &ifb{kernel: h, name: name, index: l.Attrs().Index}, nil
}

func (d *ifb) link() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: d.name, Index: d.index}}
}

// plug gives the ifb its qdisc, which holds.
func (d *ifb) plug() error {
	if err := d.kernel.Execute(message(d.index, true, qopt{actLimit, d.limit})); err != nil {
		return fmt.Errorf("plug on %s (modprobe sch_plug): %w", d.name, err)
	}
	return nil
}

func (d *ifb) plugged() (bool, error) {
	qs, err := d.kernel.QdiscList(d.link())
	if err != nil {
		return false, fmt.Errorf("qdiscs of %s: %w", d.name, err)
	}
	isPlug := func(q netlink.Qdisc) bool { return q.Attrs().Handle == handle && q.Type() == "plug" }
	return slices.ContainsFunc(qs, isPlug), nil
}

// repair sets the ifb up, and gives it a plug if it has none.
func (d *ifb) repair() error {
	plugged, err := d.plugged()
	if err == nil && !plugged {
		err = d.plug()
	}
	return errors.Join(err, d.kernel.LinkSetUp(d.link()))
}

// tell gives the plug an order.
func (d *ifb) tell(a action) error {
	if err := d.kernel.Execute(message(d.index, false, qopt{action: a})); err != nil {
		return fmt.Errorf("%w: %s on %s: %w", hook.ErrLost, a, d.name, err)
	}
	return nil
}

// drain opens the plug, and returns when all its packets are back at the tap.
func (d *ifb) drain() error {
	if err := d.tell(actReleaseIndefinite); err != nil {
		return err
	}
	start, backoff := time.Now(), wait.Backoff{Min: 20 * time.Microsecond, Max: time.Millisecond}
	for {
		waited := time.Since(start) // before the counters are read: a slow answer is no reason to give up
		s, returning, err := d.counters()
		if err != nil {
			return fmt.Errorf("drain %s: %w", d.name, err)
		}
		if s.HeldPackets == 0 && (returning == 0 || waited > returnTime) {
			return nil
		}
		if waited > drainTime {
			return fmt.Errorf("%w: %s keeps %d packets", hook.ErrLost, d.name, s.HeldPackets)
		}
		time.Sleep(backoff.Next())
	}
}

// counters also tells how many packets have left the plug and are not back at the tap yet.
//
// What is held or was dropped is known to the qdisc. What was released is known to the device,
// as a qdisc counts a large packet as none or as many. An ifb counts as received what its qdisc
// gave it, and as sent what it gave back to the tap.
func (d *ifb) counters() (s hook.Stats, returning uint64, err error) {
	l, err := d.kernel.LinkByIndex(d.index)
	if err != nil {
		return s, 0, err
	}
	if n := l.Attrs().Statistics; n != nil {
		s.Released, s.ReleasedBytes = n.TxPackets-n.TxDropped, n.TxBytes
		returning = n.RxPackets - n.RxDropped - n.TxPackets
	}
	qs, err := d.kernel.QdiscList(l)
	if err != nil {
		return s, 0, err
	}
	for _, q := range qs {
		if n := q.Attrs().Statistics; q.Attrs().Handle == handle && n != nil && n.Queue != nil {
			s.HeldPackets, s.HeldBytes = uint64(n.Queue.Qlen), uint64(n.Queue.Backlog)
			s.Dropped = uint64(n.Queue.Drops)
		}
	}
	return s, returning, nil
}

func (d *ifb) remove() error {
	if err := d.kernel.LinkDel(d.link()); err != nil && !hook.IsGone(err) {
		return fmt.Errorf("remove %s: %w", d.name, err)
	}
	return nil
}
