package hostnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/shell"
)

// Reach monitors whether other hosts can reach a guest on this host. It checks how the guest's taps are attached, and
// whether the frames that arrive for the guest at a bridge's uplinks also reach its tap. It sends nothing to the guest,
// so it detects dropped frames only while somebody else does. Reach is not safe for concurrent use, and must be closed.
type Reach struct {
	Guest string
	NICs  []NIC

	monitors []*tapMonitor // nil until counting has started
}

// Look returns why other hosts cannot reach the guest, with advice, or "" if no problem is known. Call it periodically.
// disabled has the taps whose link the user has set down.
func (r *Reach) Look(ctx context.Context, disabled map[string]bool) (string, error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return "", err
	}
	var problems []string
	report := func(tap, problem string) {
		if problem != "" {
			problems = append(problems, fmt.Sprintf("other hosts cannot reach it through %s: %s", tap, problem))
		}
	}
	for _, n := range r.NICs {
		problem, err := attachmentProblem(n, links)
		if err != nil {
			return "", err
		}
		if disabled[n.Tap] {
			problem = fmt.Sprintf("its link is set to down; run virsh domif-setlink %s %s up",
				shell.Arg(r.Guest), n.Tap)
		}
		report(n.Tap, problem)
	}
	if len(problems) > 0 {
		r.Close() // Counting starts again after the repair, which may change the ports.
	} else if r.monitors == nil {
		return "", r.startMonitors(links)
	}
	for _, m := range r.monitors {
		problem, err := m.check(ctx)
		if err != nil {
			return "", err
		}
		report(m.tap.Attrs().Name, problem)
	}
	return strings.Join(problems, "; "), nil
}

// attachmentProblem returns what is wrong with an interface's tap, bridge or uplinks, or "". Restarting the host's
// network or recreating a bridge can detach the guests.
func attachmentProblem(n NIC, links linkList) (string, error) {
	tap, bridge := links.tapAndBridge(n)
	switch {
	case tap == nil: // The guest's QEMU is exiting.
		return "", nil
	case tap.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("it is down; run ip link set %s up", n.Tap), nil
	case n.Bridge == "" || n.OpenVSwitch:
		return "", nil
	case bridge == nil:
		return fmt.Sprintf("its bridge %s no longer exists; recreate it, then run ip link set %s master %s",
			n.Bridge, n.Tap, n.Bridge), nil
	case tap.Attrs().MasterIndex == 0 && n.Configured:
		return fmt.Sprintf("it is not attached to a bridge, and libvirt must configure its port in %s; "+
			"detach and reattach the interface, or restart the guest", n.Bridge), nil
	case tap.Attrs().MasterIndex == 0:
		return fmt.Sprintf("it is not attached to a bridge; run ip link set %s master %s", n.Tap, n.Bridge), nil
	case !isBridge(bridge):
		return "", nil
	case bridge.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("its bridge is down; run ip link set %s up", bridge.Attrs().Name), nil
	}
	uplinks := links.uplinks(bridge, n.Tap)
	if len(uplinks) == 0 { // That is normal for libvirt's own bridges, and for a bridge that the host routes to.
		addrs, err := rtnl.AddrList(bridge)
		routed := slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return !a.IP.IsLinkLocalUnicast() })
		if err != nil || routed || strings.HasPrefix(bridge.Attrs().Name, "virbr") {
			return "", err
		}
	}
	return uplinkProblem(bridge, uplinks), nil
}

// startMonitors starts counting frames for each interface that is attached to a Linux bridge.
func (r *Reach) startMonitors(links linkList) error {
	r.monitors = []*tapMonitor{}
	for _, n := range r.NICs {
		tap, bridge := links.tapAndBridge(n)
		mac, err := net.ParseMAC(n.MAC)
		if !isBridge(bridge) || err != nil {
			continue
		}
		m := &tapMonitor{tap: tap, bridge: bridge, uplinks: links.uplinks(bridge, n.Tap)}
		r.monitors = append(r.monitors, m)
		if err := m.start(mac); err != nil {
			r.Close()
			return err
		}
	}
	return nil
}

// Proven reports whether a frame from another host has reached the guest since counting started.
func (r *Reach) Proven() bool {
	return slices.ContainsFunc(r.monitors, func(m *tapMonitor) bool {
		return slices.ContainsFunc(m.protocols, (*protocolMonitor).proven)
	})
}

// Close stops counting. A later Look starts it again.
func (r *Reach) Close() {
	for _, m := range r.monitors {
		m.fromGuest.close()
		for _, p := range m.protocols {
			p.close()
		}
	}
	r.monitors = nil
}
