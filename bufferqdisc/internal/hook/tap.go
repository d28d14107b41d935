package hook

import (
	"errors"
	"fmt"
	"net"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// Tap is a guest's network device. It is known by number: a later device of the same name is another tap.
type Tap struct {
	Name  string
	Index int
	made  bool // we have made its clsact
	h     *rtnl.Handle
}

// Find returns a tap that can get a buffer: as Lookup does, but it has none yet. ErrCut: an earlier agent
// has left its filter there. A gate does not matter.
func Find(h *rtnl.Handle, name string) (*Tap, error) {
	t, err := Lookup(h, name)
	if err != nil {
		return nil, err
	}
	had, err := t.Has(Buffer)
	if err != nil {
		return nil, err
	}
	if had {
		return nil, fmt.Errorf("%s: %w by an earlier agent; it can be cleared only when the cluster allows it", name, ErrCut)
	}
	return t, nil
}

// Lookup returns a tap that can get filters of ours. It must be a TAP: the packets of a macvtap or vhost-user
// port pass no ingress or egress, where a filter would see them. And its ingress must have no filters of others:
// ErrInTheWay names what there is.
func Lookup(h *rtnl.Handle, name string) (*Tap, error) {
	l, err := h.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("tap %q: %w", name, err)
	}
	if t, ok := l.(*netlink.Tuntap); !ok || t.Mode != netlink.TUNTAP_MODE_TAP {
		return nil, fmt.Errorf("%s is a %s, not a TAP device, so its packets cannot be filtered; attach the guest to a bridge", name, l.Type())
	}
	t := &Tap{Name: name, Index: l.Attrs().Index, h: h}
	if x := l.Attrs().Xdp; x != nil && x.Attached {
		return nil, fmt.Errorf("%w: %s has an XDP program, which comes before the buffer; remove it (ip link set dev %s xdp off)", ErrInTheWay, name, name)
	}
	if err := t.Inspect(); err != nil {
		return nil, err
	}
	return t, nil
}

// Inspect returns ErrInTheWay when somebody else's filter is on the tap's ingress.
func (t *Tap) Inspect() error {
	all, err := t.filters()
	if err != nil {
		return err
	}
	for _, f := range all {
		if kindOf(f) == "" && !onEgress(f) {
			return fmt.Errorf("%w: %s has a %s filter (libvirt's <bandwidth> makes one); remove it (tc filter del dev %s ingress)",
				ErrInTheWay, t.Name, f.Type(), t.Name)
		}
	}
	q, err := link.QueryPrograms(link.QueryOptions{Target: t.Index, Attach: ebpf.AttachTCXIngress})
	if err == nil && len(q.Programs) > 0 { // a kernel without tcx answers with an error
		return fmt.Errorf("%w: %s has a tcx program, which comes before the buffer; detach it (bpftool net detach tcx_ingress dev %s)",
			ErrInTheWay, t.Name, t.Name)
	}
	return nil
}

// Left returns a tap on which an earlier process may have left filters, or nil when the tap is gone.
func Left(h *rtnl.Handle, name string) (*Tap, error) {
	l, err := h.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("tap %q: %w", name, err)
	}
	return &Tap{Name: name, Index: l.Attrs().Index, h: h}, nil
}

// IsUp says whether the tap is up and a process has it open.
func (t *Tap) IsUp() (bool, error) {
	l, err := t.h.LinkByIndex(t.Index)
	if err != nil {
		return false, fmt.Errorf("%s: %w", t.Name, err)
	}
	return l.Attrs().Flags&net.FlagUp != 0 && l.Attrs().RawFlags&unix.IFF_LOWER_UP != 0, nil
}

// HasQueues says whether the tap has more than one queue for what the guest receives.
func (t *Tap) HasQueues() (bool, error) {
	l, err := t.h.LinkByIndex(t.Index)
	if err != nil {
		return false, fmt.Errorf("%s: %w", t.Name, err)
	}
	return l.Attrs().NumTxQueues > 1, nil
}

// Intact returns ErrLost when the tap is gone, and otherwise the result of Inspect.
func (t *Tap) Intact() error {
	switch _, err := t.IsUp(); {
	case IsGone(err):
		return fmt.Errorf("%w: tap %s no longer exists", ErrLost, t.Name)
	case err != nil:
		return err
	}
	return t.Inspect()
}

// On returns a device of ours as a Tap, so that it can get filters.
func On(h *rtnl.Handle, l netlink.Link) *Tap {
	return &Tap{Name: l.Attrs().Name, Index: l.Attrs().Index, h: h}
}
