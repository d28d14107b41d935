package hostnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// A spanning tree blocks each new port for twice its forward delay, and the kernel offers no way to exempt a port.

const (
	// MaxBlocked is how long a port may take to forward. The longest forward delay that IEEE 802.1D allows is 30 s.
	MaxBlocked = 70 * time.Second
	// PortInterval is how often a blocked port is checked.
	PortInterval = 500 * time.Millisecond
)

// BlockedPort describes the first tap whose bridge port does not forward, or returns "" if there is none. It ignores
// taps that are down or detached, because waiting would not help them.
func BlockedPort(ctx context.Context, nics []NIC) (string, error) {
	for _, n := range nics {
		state, err := portState(ctx, n)
		if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
			return "", fmt.Errorf("read the state of port %s: %w", n.Tap, err)
		}
		if state != "" && state != "forwarding" {
			return fmt.Sprintf("the spanning tree of %s blocks port %s (%s)", cmp.Or(n.Bridge, BridgeOf(n.Tap)),
				n.Tap, state), nil
		}
	}
	return "", nil
}

func portState(ctx context.Context, n NIC) (string, error) {
	tap, err := netlink.LinkByName(n.Tap)
	switch {
	case err != nil || tap.Attrs().Flags&net.FlagUp == 0:
		return "", err
	case n.OpenVSwitch:
		out, err := vsctl(ctx, "--if-exists", "get", "Port", n.Tap, "status:stp_state", "rstp_status:rstp_port_state")
		return ovsBlocked.FindString(strings.ToLower(string(out))), err
	case tap.Attrs().MasterIndex == 0:
		return "", nil
	}
	bridge, err := netlink.LinkByIndex(tap.Attrs().MasterIndex)
	if !isBridge(bridge) || bridge.Attrs().Flags&net.FlagUp == 0 {
		return "", err
	}
	return rtnl.PortState(tap)
}

// ovsBlocked omits "disabled", with which Open vSwitch also describes the ports that are exempt from the protocol.
var ovsBlocked = regexp.MustCompile("listening|learning|blocking|discarding")
