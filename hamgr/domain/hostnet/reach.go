package hostnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/shell"
)

// Reach monitors whether other hosts can reach a guest on this host. It checks how the guest's taps are attached, and
// whether the frames that arrive for the guest at a bridge's uplinks also reach its tap. It sends nothing to the guest,
// so it detects dropped frames only while somebody else does. Reach is not safe for concurrent use, and must be closed.
type Reach struct {
	Guest string
	NICs  []NIC
	Links *LinkCache // may be nil

	monitors []*tapMonitor // nil until counting has started
}

// Look returns why other hosts cannot reach the guest, with advice, or "" if no problem is known. Call it periodically.
// disabled has the taps whose link the user has set down.
func (r *Reach) Look(ctx context.Context, disabled map[string]bool) (string, error) {
	links, err := r.Links.list()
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
		problem, err := attachmentProblem(ctx, n, links)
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
		return "", r.startMonitors(ctx, links)
	}
	for _, m := range r.monitors {
		if err := m.followHold(links); err != nil {
			return "", err
		}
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
func attachmentProblem(ctx context.Context, n NIC, links linkList) (string, error) {
	tap := links.named(n.Tap)
	switch {
	case tap == nil: // The guest's QEMU is exiting.
		return "", nil
	case tap.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("it is down; run ip link set %s up", n.Tap), nil
	case n.Bridge == "":
		return "", nil
	}

	s, err := links.segmentOf(ctx, n)
	switch {
	case err != nil:
		return "", err
	case s == nil:
		return fmt.Sprintf("its bridge %s no longer exists; recreate it, then %s", n.Bridge, attachAdvice(n)), nil
	case !s.attached && tap.Attrs().MasterIndex != 0: // A hook has attached it to another kind of device.
		return "", nil
	case !s.attached:
		return "it is not attached to a bridge; " + attachAdvice(n), nil
	case !s.inVLAN:
		return fmt.Sprintf("its port in %s is not in VLAN %d; %s", s.name(), s.vlan, reattachAdvice), nil
	case isBridge(s.bridge) && s.bridge.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("its bridge is down; run ip link set %s up", s.name()), nil
	}

	if len(s.uplinks) == 0 { // That is normal for libvirt's own bridges, and for a bridge that the host routes to.
		routed, err := s.routed()
		if err != nil || routed || n.HostLocal || strings.HasPrefix(s.name(), "virbr") {
			return "", err
		}
	}
	return s.uplinkProblem(), nil
}

func attachAdvice(n NIC) string {
	switch {
	case n.OpenVSwitch:
		return "run ovs-vsctl " + strings.Join(addPortArgs(n), " ")
	case n.Configured:
		return reattachAdvice + ", so that libvirt configures its port"
	}
	return fmt.Sprintf("run ip link set %s master %s", n.Tap, n.Bridge)
}

// startMonitors starts counting frames for each interface that is attached to a bridge.
func (r *Reach) startMonitors(ctx context.Context, links linkList) error {
	r.monitors = []*tapMonitor{}
	for _, n := range r.NICs {
		s, err := links.segmentOf(ctx, n)
		if err != nil {
			r.Close()
			return err
		}
		mac, err := net.ParseMAC(n.MAC)
		if s == nil || !s.attached || err != nil {
			continue
		}
		m := &tapMonitor{tap: links.named(n.Tap), segment: s}
		r.monitors = append(r.monitors, m)
		if err := m.start(mac, links); err != nil {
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
