package members

import (
	"fmt"
	"net"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// role is what this host has of a member.
type role string

const (
	none    role = ""
	runs    role = "runs"    // the guest itself
	standby role = "standby" // its replica
)

// roleOf says what a host has of a member.
func roleOf(host string, s core.State, m core.ScaleMember) role {
	if s.MemberNode(m) == host {
		return runs
	}
	if p, ok := s.Protections[m.Domain]; ok && p.UUID == m.UUID && p.Backup == host {
		return standby
	}
	return none
}

// split is what the taps of a member have to know.
func split(g core.ScaleGroup, member int, r role) (s steer.Split) {
	for i := range s.Owner {
		s.Owner[i], s.Prev[i] = uint8(g.Slots[i]), uint8(g.Before[i])
	}
	s.Hidden = g.Heard != member
	s.Asleep = r == standby
	s.Silent = g.Watch
	return s
}

// informed says that a host knows the flows of all members, though its own is not heard: it was told of them for these slots, or its member was heard
// until now.
func informed(is, want steer.Split) bool {
	return want.Hidden && !is.Hidden && !is.Asleep || is.Informed && is.Owner == want.Owner
}

// duty is what a host has to do about a member: what is true, in this order, until something fails.
type duty struct {
	start    bool         // it is to run
	stop     bool         // it is to shut itself down
	learn    bool         // its tables get the flows of the others, whose next packets come to it
	apply    bool         // its tables say what was agreed on
	answer   bool         // it answers at all addresses of the member that is heard
	announce bool         // the network hears that it has these addresses now
	measure  bool         // its flows and its load are counted, and reportOf decides
	tell     core.Command // the managers hear this; without a kind it is nothing
}

// dutyOf decides by what was agreed on, and by whether the guest runs here.
func dutyOf(g core.ScaleGroup, number int, running bool) duty {
	m, wanted := g.Members[number], slices.Contains(g.Serve, number)
	is := func(kind core.Kind, phase core.MemberPhase, what string) core.Command {
		return command(g, kind, m.Domain+" "+what, core.ScaleStep{Member: number, Phase: phase})
	}
	switch {
	case m.Phase == core.MemberStarting && running:
		return duty{apply: true, answer: true, tell: is(core.ScaleStarted, core.MemberRuns, "runs")}
	case m.Phase == core.MemberStarting:
		return duty{start: true}
	case m.Phase == core.MemberStopping && running:
		return duty{stop: true}
	case m.Phase == core.MemberStopping, m.Phase == core.MemberOff && m.Missing && !running:
		return duty{tell: is(core.ScaleStopped, core.MemberOff, "was shut down")}
	case m.Phase == core.MemberOff && !running:
		return duty{}
	case m.Phase == core.MemberOff && wanted:
		return duty{apply: true, tell: is(core.ScaleMemberIs, core.MemberStarting, "was started manually")}
	case m.Phase == core.MemberOff && m.Missing && g.Replacing:
		return duty{apply: true, tell: is(core.ScaleMemberIs, core.MemberStopping, "is still running, but its flows go to other members")}
	case m.Phase == core.MemberOff: // nobody has ordered its end, and it stays, unheard
		return duty{apply: true}
	case !running:
		return duty{tell: is(core.ScaleLost, core.MemberOff, "has stopped")}
	case g.Heard == number && !g.Announced:
		return duty{learn: true, apply: true, announce: true, tell: is(core.ScaleAnnounced, "", "answers for the group's addresses")}
	}
	return duty{apply: true, measure: true}
}

// measured is what was found of a member that serves.
type measured struct {
	drained bool // it has had no old flow for some looks
	idle    bool // it has done nothing with the new flows that it gets
	load    core.MemberLoad
}

var loads = map[core.MemberLoad]string{core.MemberBusy: " is overloaded", core.MemberIdle: " is mostly idle", "": " has a normal load"}

// reportOf is what the managers have to hear of that. Without a kind it is nothing.
func reportOf(g core.ScaleGroup, number int, found measured) core.Command {
	m := g.Members[number]
	switch {
	case m.Draining && found.drained:
		return command(g, core.ScaleDrained, "the last old flow of "+m.Domain+" has ended", core.ScaleStep{Member: number})
	case m.Draining:
	case found.idle: // others get them until it has booted
		return command(g, core.ScaleMemberIs, m.Domain+" is not handling the new flows that it receives", core.ScaleStep{Member: number, Phase: core.MemberStarting})
	case g.Most > 0 && found.load != m.Load:
		g.Version = 0 // it holds in all
		return command(g, core.ScaleBusy, m.Domain+loads[found.load], core.ScaleStep{Member: number, Load: found.load})
	}
	return core.Command{}
}

func command(g core.ScaleGroup, kind core.Kind, cause string, step core.ScaleStep) core.Command {
	return core.Command{Kind: kind, Domain: g.Name, Generation: g.Version, Cause: cause, Scale: &step}
}

// guest describes a member to package steer.
func guest(g core.ScaleGroup, member int, host byte, nics []virt.NIC) (steer.Guest, error) {
	m := g.Members[member]
	out := steer.Guest{Member: member, ByClient: g.ClientSide != "", Host: host}
	if len(nics) != len(m.MACs) {
		return out, fmt.Errorf("%s has %d interfaces with a tap, and had %d when %s was created", m.Domain, len(nics), len(m.MACs), g.Name)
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
