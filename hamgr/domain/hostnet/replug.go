package hostnet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
)

// reattachAdvice is the remedy for a port that only libvirt can configure.
const reattachAdvice = "detach and reattach the interface, or restart the guest"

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

// Attachments tells a tap whose bridge was recreated from one that somebody has detached on purpose. For each tap, it
// has the index of the bridge to which it was last seen attached.
type Attachments map[string]int

// Detached returns the interfaces whose taps are in no bridge, and remembers the bridges of the others.
func (a Attachments) Detached(nics []NIC) (detached []NIC) { return a.DetachedIn(nil, nics) }

// DetachedIn is Detached with a cache, which may be nil.
func (a Attachments) DetachedIn(cache *LinkCache, nics []NIC) (detached []NIC) {
	links, _ := cache.list() // A tap that cannot be found is not detached.
	for _, n := range nics {
		bridge := 0 // The master of a port of Open vSwitch is not its bridge.
		if link := links.named(n.Bridge); link != nil {
			bridge = link.Attrs().Index
		}
		switch tap := links.named(n.Tap); {
		case tap == nil, n.Bridge == "":
		case tap.Attrs().MasterIndex == 0:
			detached = append(detached, n)
		default:
			a[n.Tap] = max(bridge, tap.Attrs().MasterIndex)
		}
	}
	return detached
}

// Orphans returns the detached interfaces whose bridges have been recreated. The kernel numbers devices in ascending
// order, so a bridge that is newer than its tap is recognized even if hamgr was not running at the time.
func (a Attachments) Orphans(nics []NIC) []NIC {
	return slices.DeleteFunc(a.Detached(nics), func(n NIC) bool {
		return indexOf(n.Bridge) <= max(a[n.Tap], indexOf(n.Tap))
	})
}

// indexOf returns the index of a device, or 0 if it cannot be found.
func indexOf(device string) int {
	link, err := netlink.LinkByName(device)
	if err != nil {
		return 0
	}
	return link.Attrs().Index
}
