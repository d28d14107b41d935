// Package hostnet manages the part of the host's network that guests use. It controls the taps of standbys, announces a
// guest that has arrived on this host, tests bridges, and detects guests that other hosts cannot reach. It does not
// depend on libvirt.
package hostnet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/input"
)

// NIC is a network interface of a domain that has a tap device.
type NIC struct {
	Tap     string `json:"tap"`
	MAC     string `json:"mac"`
	Bridge  string `json:"bridge,omitempty"`  // the bridge that the tap is attached to
	Network string `json:"network,omitempty"` // the name of the libvirt network, or else of the bridge

	Filtered    bool `json:"filtered,omitempty"`     // the interface has a libvirt network filter
	OpenVSwitch bool `json:"open_vswitch,omitempty"` // the bridge is an Open vSwitch
	Configured  bool `json:"configured,omitempty"`   // libvirt sets VLANs or isolation on the bridge port

	Port      Port `json:"-"`
	HostLocal bool `json:"-"` // libvirt has created the bridge for a NATed, routed or isolated network

	// LibvirtNetwork is the network that the guest's definition names. Only virt.Info.NamedNICs sets it.
	LibvirtNetwork string `json:"-"`
}

// TapPrefix starts the name of every tap that hamgr creates.
const TapPrefix = "hs"

// Mute blocks all traffic to a waiting standby, using input.Cut. It skips taps that do not exist yet or are in muted,
// and adds the others to muted.
//
// A tap is taken down only if input.Cut fails. After a port comes up, a bridge with spanning tree blocks it for up to
// 30 seconds (IEEE 802.1D-2004, 17.20), and libvirt's clean-traffic filter drops everything once its tap has been down.
func Mute(nics []NIC, muted map[string]bool) error {
	for _, n := range nics {
		link, err := netlink.LinkByName(n.Tap)
		if muted[n.Tap] || errors.As(err, &netlink.LinkNotFoundError{}) {
			continue
		}
		if err != nil {
			return fmt.Errorf("find tap %s: %w", n.Tap, err)
		}
		if input.Cut([]string{n.Tap}) != nil {
			if err := netlink.LinkSetDown(link); err != nil {
				return fmt.Errorf("mute tap %s: %w", n.Tap, err)
			}
		}
		muted[n.Tap] = true
	}
	return nil
}

// SetTaps calls set, such as netlink.LinkSetUp, for each tap. It stops at the first error.
func SetTaps(nics []NIC, set func(netlink.Link) error) error {
	for _, n := range nics {
		link, err := netlink.LinkByName(n.Tap)
		if err != nil {
			return fmt.Errorf("find tap %s: %w", n.Tap, err)
		}
		if err := set(link); err != nil {
			return fmt.Errorf("configure tap %s: %w", n.Tap, err)
		}
	}
	return nil
}

// Replug reattaches taps that are no longer in their bridges. A restart of the host's network may recreate the bridges
// without the ports that libvirt added. A tap whose port cannot be configured as before stays detached.
func Replug(nics []NIC) error {
	var errs []error
	for _, n := range nics {
		if err := replug(n); err != nil {
			errs = append(errs, fmt.Errorf("reattach %s to %s: %w", n.Tap, n.Bridge, err))
		}
	}
	return errors.Join(errs...)
}

func replug(n NIC) error {
	if n.Bridge == "" || BridgeOf(n.Tap) == n.Bridge {
		return nil
	}
	tap, err := netlink.LinkByName(n.Tap)
	switch {
	case err != nil:
		return err
	case n.OpenVSwitch && tap.Attrs().MasterIndex != 0: // All ports have the kernel's datapath as their master.
		return nil
	case n.Configured && n.Port == Port{}:
		return errors.New("the settings of its port are unknown; " + reattachAdvice)
	case n.OpenVSwitch:
		return attachToOpenVSwitch(n)
	}
	return n.Port.attach(tap, n.Bridge)
}

const reattachAdvice = "detach and reattach the interface, or restart the guest"

// Exist reports whether any of the taps exists.
func Exist(nics []NIC) bool {
	return slices.ContainsFunc(nics, func(n NIC) bool {
		_, err := netlink.LinkByName(n.Tap)
		return err == nil
	})
}
