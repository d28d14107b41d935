package hostnet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/input"
)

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
		if cutErr := input.Cut([]string{n.Tap}); cutErr != nil {
			if err := netlink.LinkSetDown(link); err != nil {
				return fmt.Errorf("mute tap %s: %w; take it down instead: %w", n.Tap, cutErr, err)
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

// Exist reports whether at least one of the taps exists. A tap that cannot be looked up counts as absent.
func Exist(nics []NIC) bool {
	return slices.ContainsFunc(nics, func(n NIC) bool {
		_, err := netlink.LinkByName(n.Tap)
		return err == nil
	})
}
