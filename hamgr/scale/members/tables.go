package members

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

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

// steerGuest describes a member for package steer.
func steerGuest(g core.ScaleGroup, member int, host byte, nics []virt.NIC) (steer.Guest, error) {
	m := g.Members[member]
	out := steer.Guest{Member: member, ByClient: g.ClientSide != "", Host: host}
	if len(nics) != len(m.MACs) {
		return out, fmt.Errorf("%s has %d interfaces with a tap, and had %d when %s was created",
			m.Domain, len(nics), len(m.MACs), g.Name)
	}

	own, err := addresses(m.Own)
	if err != nil {
		return out, err
	}
	for i, n := range nics {
		one := steer.NIC{Tap: n.Tap, Own: own, Divided: g.ClientSide == "" || g.ClientSide == n.Network}
		for number, other := range g.Members {
			mac, err := net.ParseMAC(other.MACs[i])
			if err != nil {
				return out, err
			}
			one.Members = append(one.Members, mac)
			if number == member {
				one.MAC = mac
			}
		}
		out.NICs = append(out.NICs, one)
	}

	return out, nil
}

// hostNumber returns a number that is unique to the host, for steer.Guest.Host.
func hostNumber(name string, s core.State) byte {
	return byte(slices.Index(slices.Sorted(maps.Keys(s.Nodes)), name))
}

func addresses(texts []string) (out []netip.Addr, err error) {
	for _, text := range texts {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

// groupFingerprint summarizes the properties of a group that are built into the BPF programs. The name is not enough,
// because a different group can replace it under the same name.
func groupFingerprint(g core.ScaleGroup) string {
	text := g.Name + " " + g.ClientSide
	for _, m := range g.Members {
		text += fmt.Sprint(" ", m.UUID, m.MACs, m.Own)
	}
	return text
}

// attach attaches the BPF programs to the member's taps.
func (c *reconciler) attach(info virt.Info) error {
	one, err := steerGuest(c.g, c.number, hostNumber(c.node.Name, c.s), info.NICs)
	if err != nil {
		return err
	}
	return steer.Attach(one, splitFor(c.effectiveGroup(), c.number, c.role))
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
