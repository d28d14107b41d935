package members

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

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
