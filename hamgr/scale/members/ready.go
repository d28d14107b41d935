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
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// probeAfter is when a guest that was started is asked by probes, too: until then it may probe for its own addresses.
const probeAfter = time.Minute

// quiet is for how long a network can be without a word of who serves there. Then it is taken to have no address there.
const quiet = 5 * time.Minute

// notReady says what a member lacks that was started and is to get flows.
type notReady struct{ string }

func (n notReady) Error() string { return n.string }

// answers returns nil once a copy answers for all addresses at which the member that is heard was seen: before, flows that it got would be lost.
func (c *care) answers(ctx context.Context) error {
	heard, one := c.g.Members[c.g.Heard], c.one()
	if c.number == c.g.Heard || heard.Phase == core.MemberOff {
		return nil
	}
	all, err := c.at(heard).Addresses(ctx, heard.Domain)
	if err != nil {
		return err
	}
	has, err := said(c.info.NICs)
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
		for _, a := range card(all, i) {
			if !slices.Contains(has[i], a) && !slices.Contains(heard.Own, a.String()) {
				ask, missing = append(ask, a), append(missing, a.String())
			}
		}
		if len(card(all, i)) == 0 && up < quiet {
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

// card is what a host has said of one; it may know of fewer.
func card(all [][]netip.Addr, i int) []netip.Addr {
	if i >= len(all) {
		return nil
	}
	return all[i]
}

// said is what a guest has said that it has, by network card.
func said(nics []virt.NIC) (has [][]netip.Addr, err error) {
	err = tables(nics, func(t *steer.Tables) error {
		all, err := t.Addresses()
		for _, n := range nics {
			has = append(has, all[n.Tap])
		}
		return err
	})
	return has, err
}

// Addresses is what a member that runs here has said that it has, by network card.
func (m *Members) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	nics, err := m.nics(ctx, name)
	if err != nil {
		return nil, err
	}
	return said(nics)
}
