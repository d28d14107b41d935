package hostnet

import (
	"errors"
	"fmt"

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
