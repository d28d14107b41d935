package input

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Clear removes the input handler's filters and tunnels of these taps, also those of an earlier process
// and of Cut. A tap that is gone is no error. Filters of others stay.
func Clear(taps []string) error { return clearTaps(rtnl.Open, taps) }

func clearTaps(dial rtnl.Opener, taps []string) error {
	return hook.EachTap(dial, taps, func(h *rtnl.Handle, name string, t *hook.Tap) (err error) {
		if t != nil {
			err = t.Detach(hook.Input)
		}
		return errors.Join(err, removeDevice(h, hook.DeviceName(tunnelPrefix, name)))
	})
}

// replaceByPass replaces our filter on a tap that is in use by one that does nothing; Clear removes
// it. The qdisc under the filter stays: to add or remove a qdisc stops the tap's queues for a moment,
// and packets are lost (net/sched/sch_api.c, qdisc_graft calls dev_deactivate). As long as the guest
// is protected, it will be needed again.
func replaceByPass(t *hook.Tap) error {
	pass, err := bpf.Always(bpf.Continue)
	if err != nil {
		return err
	}
	defer pass.Close()
	return hook.IgnoreGone(t.AttachInput(pass))
}

// Cut lets nothing reach the guests of these taps until Clear. A tap that is gone is no error. It is for
// a guest that another host has taken over.
func Cut(taps []string) error { return cutTaps(rtnl.Open, taps) }

func cutTaps(dial rtnl.Opener, taps []string) error {
	drop, err := bpf.Always(bpf.Drop)
	if err != nil {
		return err
	}
	defer drop.Close()
	return hook.EachTap(dial, taps, func(_ *rtnl.Handle, name string, t *hook.Tap) error {
		if t == nil {
			return nil
		}
		if err := t.AttachInput(drop); err != nil && !hook.IsGone(err) {
			return fmt.Errorf("cut %s: %w", name, err)
		}
		return nil
	})
}

// open opens a connection to the kernel, by rtnl.Open if nobody says otherwise.
func open(by rtnl.Opener) (*rtnl.Handle, error) {
	if by == nil {
		by = rtnl.Open
	}
	h, err := by(unix.NETLINK_XFRM)
	if err != nil { // a kernel without IPsec, see ProbeESP
		return by()
	}
	return h, nil
}

// Probe finds out what this kernel or process lacks to copy a guest's input; nil: nothing.
func Probe() error {
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	const unusedPort = 9 // the device does not come up
	attrs := netlink.NewLinkAttrs()
	attrs.Name = tunnelPrefix + "probe"
	tunnel := &netlink.Vxlan{LinkAttrs: attrs, FlowBased: true, Port: unusedPort}
	if err := h.LinkAdd(tunnel); err != nil {
		return errors.Join(errors.New("cannot create a VXLAN device"), err)
	}
	var c copier
	if err = c.load(tunnel.Index, tunnel.Index, netip.IPv4Unspecified(), nil); err == nil {
		err = hook.On(h, tunnel).AttachInput(c.programs.Number)
	}
	return errors.Join(err, c.close(), h.LinkDel(tunnel))
}
