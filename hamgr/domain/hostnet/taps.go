// Package hostnet is the network of this host as far as guests use it: their taps, the bridges that these are ports of, whether other hosts can reach a
// guest through them, and announcements of a guest that has come here. It knows nothing of libvirt.
package hostnet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/vishvananda/netlink"
)

// NIC is one network interface of a domain that has a tap device.
type NIC struct {
	Tap    string `json:"tap"`
	MAC    string `json:"mac"`
	Bridge string `json:"bridge,omitempty"` // the tap is a port of

	Network string `json:"network,omitempty"` // libvirt's name of it, or that of the bridge

	Filtered    bool `json:"filtered,omitempty"`     // by libvirt's nwfilter
	OpenVSwitch bool `json:"open_vswitch,omitempty"` // is what the tap is a port of
	Configured  bool `json:"configured,omitempty"`   // libvirt gives its port VLANs, or isolates it
}

// TapPrefix begins the names of the taps of standbys.
const TapPrefix = "hs"

// Mute keeps the network from the guest of a standby while it waits; input.Cut says until when. The taps stay up: a bridge
// with a spanning tree lets nothing pass for up to 30 seconds after a port has come up (IEEE 802.1D-2004, 17.20), and
// libvirt's clean-traffic filter drops everything once its tap has been down. It leaves out the taps that are in done, and
// those that are not there yet. A tap that cannot be muted is taken down.
func Mute(nics []NIC, done map[string]bool) error {
	for _, n := range nics {
		link, err := netlink.LinkByName(n.Tap)
		if done[n.Tap] || errors.As(err, &netlink.LinkNotFoundError{}) {
			continue
		}
		if err == nil && input.Cut([]string{n.Tap}) != nil {
			err = netlink.LinkSetDown(link)
		}
		if err != nil {
			return fmt.Errorf("tap %s: %w", n.Tap, err)
		}
		done[n.Tap] = true
	}
	return nil
}

// SetTaps takes the taps of interfaces up or down.
func SetTaps(nics []NIC, set func(netlink.Link) error) error {
	for _, n := range nics {
		link, err := netlink.LinkByName(n.Tap)
		if err == nil {
			err = set(link)
		}
		if err != nil {
			return fmt.Errorf("tap %s: %w", n.Tap, err)
		}
	}
	return nil
}

// Replug puts taps back into their bridges. Who restarts a host's network may make the bridges anew, without the ports that libvirt has
// added. After an error a guest is restored without that network. So it is if libvirt had configured the port: without its VLANs, it
// would be in a network that is not the guest's.
func Replug(nics []NIC) (err error) {
	for _, n := range nics {
		if n.Bridge == "" || n.OpenVSwitch || BridgeOf(n.Tap) == n.Bridge {
			continue
		}
		tap, e := netlink.LinkByName(n.Tap)
		if n.Configured {
			e = errors.New("libvirt must configure its port; detach and reattach the interface, or restart the guest")
		}
		if e == nil {
			e = netlink.LinkSetMaster(tap, &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: n.Bridge}})
		}
		if e != nil {
			err = errors.Join(err, fmt.Errorf("reattach %s to %s: %w", n.Tap, n.Bridge, e))
		}
	}
	return err
}

// Exist says whether any of the taps is there.
func Exist(nics []NIC) bool {
	return slices.ContainsFunc(nics, func(n NIC) bool {
		_, err := netlink.LinkByName(n.Tap)
		return err == nil
	})
}

// BridgeOf is the name of the bridge that a link is a port of; empty: of none.
func BridgeOf(dev string) string {
	link, err := netlink.LinkByName(dev)
	if err != nil || link.Attrs().MasterIndex == 0 {
		return ""
	}
	bridge, err := netlink.LinkByIndex(link.Attrs().MasterIndex)
	if err != nil {
		return ""
	}
	return bridge.Attrs().Name
}
