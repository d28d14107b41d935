package hostnet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// uplinkProblem returns why the segment cannot reach other hosts, or "" if one of its uplinks may be up.
func (s *segment) uplinkProblem() string {
	const up = unix.IFF_UP | unix.IFF_LOWER_UP
	switch {
	case s.opaque, slices.ContainsFunc(s.uplinks, func(l netlink.Link) bool { return l.Attrs().RawFlags&up == up }):
		return ""
	case len(s.uplinks) > 0:
		return fmt.Sprintf("%s, the uplink of its bridge %s, is down or has no carrier; "+
			"run ip link set %s up, or check the cable", s.uplinks, s.name(), s.uplinks[0].Attrs().Name)
	case len(s.excluded) > 0:
		return fmt.Sprintf("%s, the uplink of its bridge %s, does not carry VLAN %d; add the VLAN to that port (%s)",
			s.excluded, s.name(), s.vlan, s.listCommand())
	case !isBridge(s.bridge):
		return fmt.Sprintf("its bridge %s has no uplink; run ovs-vsctl add-port %s DEVICE", s.name(), s.name())
	}
	return noUplinkMessage(s.name())
}

// listCommand returns the commands that show the settings of the bridge's ports.
func (s *segment) listCommand() string {
	if isBridge(s.bridge) {
		return "bridge -d link, bridge vlan"
	}
	return "ovs-vsctl show"
}

// checkTrunk returns those VLANs of a list, other than the segment's own, that the uplinks of its bridge carry. problem
// describes the first one that they do not.
func (links linkList) checkTrunk(ctx context.Context, s *segment, vlans string) (carried, problem string, err error) {
	var found []string
	for _, id := range slices.DeleteFunc(parseVLANs(vlans), func(id int) bool { return id == s.vlan }) {
		other, err := links.segmentOf(ctx, NIC{Bridge: s.name(), Port: Port{VLAN: id}})
		if err != nil {
			return "", "", err
		}
		why := other.uplinkProblem()
		problem = cmp.Or(problem, why)
		if why == "" {
			found = append(found, strconv.Itoa(id))
		}
	}
	return strings.Join(found, ","), problem, nil
}

func noUplinkMessage(bridge string) string {
	return fmt.Sprintf("its bridge %s has no uplink; run ip link set DEVICE master %s", bridge, bridge)
}
