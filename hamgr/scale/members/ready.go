package members

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
)

// probeAfter is how long after its start a guest may be sent ARP probes. Before that, it may be probing for its own
// addresses; see steer.Ask.
const probeAfter = time.Minute

// silentNetworkTimeout is how long to wait for the visible member to claim an address on a network. After that, it is
// assumed to have none there.
const silentNetworkTimeout = 5 * time.Minute

// notReady says why a starting member cannot receive flows yet. It is expected, and is not logged.
type notReady struct{ string }

func (n notReady) Error() string { return n.string }

// checkReady returns nil once a hidden member responds at all shared addresses that the visible member has claimed.
// Flows that it received before that would be lost. checkReady also asks the guest for the missing addresses.
func (c *reconciler) checkReady(ctx context.Context) error {
	heard, one := c.g.Members[c.g.Heard], c.self()
	if c.number == c.g.Heard || heard.Phase == core.MemberOff {
		return nil
	}
	all, err := c.hostOf(heard).Addresses(ctx, heard.Domain)
	if err != nil {
		return err
	}

	has, err := claimedAddresses(c.info.NICs)
	if err != nil {
		return err
	}
	up := time.Since(one.Since)
	var missing []string
	for i, n := range c.info.NICs {
		if c.g.ClientSide != "" && c.g.ClientSide != n.Network {
			continue
		}
		var ask []netip.Addr
		for _, a := range addressesOfNIC(all, i) {
			if !slices.Contains(has[i], a) && !slices.Contains(heard.Own, a.String()) {
				ask, missing = append(ask, a), append(missing, a.String())
			}
		}
		if len(addressesOfNIC(all, i)) == 0 && up < silentNetworkTimeout {
			return notReady{fmt.Sprintf("%s has not announced its addresses on %s yet", heard.Domain, n.Network)}
		}
		if err := steer.Ask(n.Tap, ask, up > probeAfter); err != nil {
			return err
		}
	}

	if len(missing) > 0 {
		return notReady{one.Domain + " does not respond yet at " + strings.Join(missing, ", ")}
	}
	return nil
}

// addressesOfNIC returns all[i], or nil if the host has reported fewer interfaces.
func addressesOfNIC(all [][]netip.Addr, i int) []netip.Addr {
	if i >= len(all) {
		return nil
	}
	return all[i]
}
