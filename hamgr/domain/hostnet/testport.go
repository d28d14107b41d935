package hostnet

import (
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// addTestPort adds a tap to a bridge. The tap disappears when the returned file is closed. A bridge adopts the smallest
// MTU and the lowest MAC address of its ports, so the tap gets the bridge's MTU and a high address.
func addTestPort(bridge netlink.Link) (*os.File, netlink.Link, error) {
	tap := &netlink.Tuntap{Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	tap.Name = TapPrefix + "try%d"
	if err := netlink.LinkAdd(tap); err != nil {
		return nil, nil, fmt.Errorf("create a tap (/dev/net/tun): %w", err)
	}
	port, err := attachTestPort(tap.Name, bridge)
	if err != nil {
		tap.Fds[0].Close()
		return nil, nil, fmt.Errorf("set up port %s: %w", tap.Name, rtnl.Explain(err))
	}
	return tap.Fds[0], port, nil
}

func attachTestPort(name string, bridge netlink.Link) (netlink.Link, error) {
	port, err := netlink.LinkByName(name)
	if err != nil {
		return nil, err
	}

	if err := netlink.LinkSetMTU(port, bridge.Attrs().MTU); err != nil {
		return nil, err
	}
	highMAC := append(net.HardwareAddr{0xfe}, port.Attrs().HardwareAddr[1:]...)
	if err := netlink.LinkSetHardwareAddr(port, highMAC); err != nil {
		return nil, err
	}

	if err := netlink.LinkSetMaster(port, bridge); err != nil {
		return nil, err
	}
	return port, netlink.LinkSetUp(port)
}
