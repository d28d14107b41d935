package members

import (
	"context"
	"errors"
	"net/netip"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// splitFor returns the flow distribution for a member's taps.
func splitFor(g core.ScaleGroup, member int, r role) (s steer.Split) {
	for i := range s.Owner {
		s.Owner[i], s.Prev[i] = uint8(g.Slots[i]), uint8(g.Before[i])
	}
	s.Hidden = g.Heard != member
	s.Asleep = r == standby
	s.Silent = g.Watch
	return s
}

// informed returns the new value of steer.Split.Informed. A host knows the flows of all members if its own member was
// visible until now, or if it was informed and the slots have not moved since.
func informed(is, want steer.Split) bool {
	return want.Hidden && !is.Hidden && !is.Asleep || is.Informed && is.Owner == want.Owner
}

// apply writes the group's flow distribution to the member's tables. It attaches the programs if they are missing, as
// they are after a failover or a restart of the guest.
//
// The programs hide a visible guest when they see another member announce its addresses. That means that this host has
// been cut off, so the guest stays hidden until the host has a lease again.
func (c *reconciler) apply(ctx context.Context) error {
	want, yielded := splitFor(c.effectiveGroup(), c.number, c.role), false
	err := c.updateSplit(func(is steer.Split) steer.Split {
		want.Informed = informed(is, want)
		yielded = is.Hidden && !want.Hidden && !is.Asleep && c.g.Announced
		if yielded && !c.node.Leased(c.s) {
			want.Hidden = true
		}
		return want
	})
	if errors.Is(err, steer.ErrNone) {
		return c.attach(c.info)
	}
	if err == nil && yielded && !want.Hidden {
		return c.announce(ctx)
	}
	return err
}

// updateSplit atomically replaces the member's flow distribution with the result of to, if that differs.
func (c *reconciler) updateSplit(to func(is steer.Split) steer.Split) error {
	return withTables(c.info.NICs, func(t *steer.Tables) error {
		c.splitMu.Lock()
		defer c.splitMu.Unlock()
		is, err := t.Split()
		if err != nil {
			return err
		}
		if want := to(is); want != is {
			return t.Set(want)
		}
		return nil
	})
}

// withTables opens a guest's tables and calls do. It returns steer.ErrNone if the guest has no programs.
func withTables(nics []virt.NIC, do func(*steer.Tables) error) error {
	t, err := steer.Open(node.Taps(nics))
	if err != nil {
		return err
	}
	defer t.Close()
	return do(t)
}

// claimedAddresses returns, by interface, the addresses that a guest has claimed in ARP or neighbour discovery.
func claimedAddresses(nics []virt.NIC) (has [][]netip.Addr, err error) {
	err = withTables(nics, func(t *steer.Tables) error {
		all, err := t.Addresses()
		for _, n := range nics {
			has = append(has, all[n.Tap])
		}
		return err
	})
	return has, err
}
