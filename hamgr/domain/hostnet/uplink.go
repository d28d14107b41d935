package hostnet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// uplinkMaxAge is how soon an UplinkReader notices a new port, a changed VLAN, or a change within Open vSwitch.
const uplinkMaxAge = 5 * time.Second

// Uplink describes how a bridge, or one VLAN of it, is connected to other hosts.
type Uplink struct {
	Bridge  bool   // the bridge exists
	Device  string // the interfaces that lead to other hosts; empty if there are none
	Problem string // why none of them forwards; empty if one does
	Access  Access // zero if the host cannot send frames of its own in the network
}

// UplinkReader follows one uplink. It may be called often, because it lists all of the host's devices only if a known
// port has changed, or after a few seconds. The zero value is ready to use, by one goroutine.
type UplinkReader struct {
	last    Uplink
	readAt  time.Time
	devices []string // the bridge and its uplinks
	summary string   // of those devices, before last was read
}

// Read returns the current state of a bridge's uplink. vlan is 0 for the whole bridge.
func (r *UplinkReader) Read(ctx context.Context, bridge string, vlan int) (Uplink, error) {
	summary := fmt.Sprint(bridge, vlan, summarize(r.devices))
	if summary == r.summary && time.Since(r.readAt) < uplinkMaxAge {
		return r.last, nil
	}

	links, err := listLinks()
	if err != nil {
		return Uplink{}, err
	}
	s, err := links.segmentOf(ctx, NIC{Bridge: bridge, Port: Port{VLAN: vlan}})
	if err != nil {
		return Uplink{}, fmt.Errorf("read the bridge %s: %w", bridge, err)
	}

	uplink, devices := Uplink{Problem: "its bridge no longer exists"}, []string{bridge}
	if s != nil {
		s.uplinks = slices.DeleteFunc(s.uplinks, endsOnThisHost)
		if uplink, err = s.describeUplink(ctx, links); err != nil {
			return Uplink{}, fmt.Errorf("read the uplink of %s: %w", bridge, err)
		}
		for _, l := range s.uplinks {
			devices = append(devices, l.Attrs().Name)
		}
	}
	if uplink.Device == "" && len(r.devices) > 0 { // A detached port may return at any moment.
		devices = append(devices, r.devices[1:]...)
	}
	*r = UplinkReader{last: uplink, readAt: time.Now(), devices: devices, summary: summary}
	return uplink, nil
}

// summarize returns texts that change whenever one of the devices starts or stops forwarding.
func summarize(devices []string) (states []string) {
	for _, name := range devices {
		l, err := netlink.LinkByName(name)
		if err != nil {
			continue // Its absence changes the summary.
		}
		state, _ := rtnl.PortState(l) // Only the ports of Linux bridges have one.
		a := l.Attrs()
		states = append(states, fmt.Sprint(a.Index, a.RawFlags, a.MasterIndex, a.HardwareAddr, state))
	}
	return states
}

// endsOnThisHost reports whether a port is a dummy, or belongs to a container or a guest.
func endsOnThisHost(port netlink.Link) bool {
	switch port.Type() {
	case "veth":
		return strings.HasPrefix(port.Attrs().Name, "veth")
	case "tuntap":
		return strings.HasPrefix(port.Attrs().HardwareAddr.String(), "fe:") // libvirt gives every tap such an address.
	}
	return port.Type() == "dummy"
}

func (s *segment) describeUplink(ctx context.Context, links linkList) (Uplink, error) {
	var cables linkList
	for _, l := range s.uplinks {
		cables = append(cables, links.belowVLAN(l))
	}
	u := Uplink{Bridge: true, Device: cables.String()}

	switch {
	case s.opaque:
		u.Device, u.Access = cmp.Or(u.Device, s.name()), s.accessAtBridge()
		return u, nil
	case len(s.uplinks) == 0 && len(s.excluded) > 0:
		u.Problem = fmt.Sprintf("no uplink of %s carries VLAN %d", s.name(), s.vlan)
		return u, nil
	case len(s.uplinks) == 0:
		u.Problem = s.name() + " has lost its uplink"
		return u, nil
	case isBridge(s.bridge) && s.bridge.Attrs().Flags&net.FlagUp == 0:
		u.Problem = s.name() + " is set to down"
		return u, nil
	}

	var problems []string
	for _, port := range s.uplinks {
		problem, err := s.whyNotForwarding(ctx, port)
		if err != nil {
			return Uplink{}, err
		}
		if problem == "" {
			u.Access, err = s.accessThrough(port)
			return u, err
		}
		problems = append(problems, problem)
	}
	u.Problem = strings.Join(problems, ", and ")
	return u, nil
}

// belowVLAN returns the interface that carries a VLAN interface, or else the link itself.
func (links linkList) belowVLAN(link netlink.Link) netlink.Link {
	parent := links.find(func(a *netlink.LinkAttrs) bool { return a.Index == link.Attrs().ParentIndex })
	if link.Type() != "vlan" || parent == nil {
		return link
	}
	return parent
}

// whyNotForwarding returns "" for a port that forwards. A bond has a carrier as long as enough of its members do, and
// a VLAN interface has that of its parent.
func (s *segment) whyNotForwarding(ctx context.Context, port netlink.Link) (string, error) {
	name, flags := port.Attrs().Name, port.Attrs().RawFlags
	switch {
	case flags&unix.IFF_UP == 0:
		return name + " is set to down", nil
	case flags&unix.IFF_LOWER_UP == 0:
		return name + " has no carrier", nil
	}

	state, err := portState(ctx, NIC{Tap: name, OpenVSwitch: !isBridge(s.bridge)})
	if err != nil {
		return "", fmt.Errorf("read the state of port %s: %w", name, err)
	}
	if state == "" || state == "forwarding" {
		return "", nil
	}
	return fmt.Sprintf("the spanning tree of %s blocks %s", s.name(), name), nil
}
