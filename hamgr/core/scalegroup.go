package core

import (
	"fmt"
	"slices"
	"time"
)

// This file contains the state changes of scale groups. New flows are hashed into slots, and each slot
// has an owner. The active members (Serve) should own equal shares, and a "split" reassigns the slots accordingly. A
// member that has lost slots drains their old flows before it is stopped. One member (Heard) is visible to the network,
// and answers ARP for the addresses that all share. The leader's decisions are in scaledecide.go.

// order applies ScaleOrder. It starts the members that become active, and marks all others as leaving.
func (g *ScaleGroup) order(c Command) error {
	serve := slices.Compact(slices.Sorted(slices.Values(c.Scale.Serve)))
	if len(serve) == 0 || serve[0] < 0 || serve[len(serve)-1] >= len(g.Members) {
		return fmt.Errorf("%w: cannot activate members %v of %q, which has %d members",
			ErrBadCommand, c.Scale.Serve, g.Name, len(g.Members))
	}

	for slot, owner := range g.Slots {
		old := g.Before[slot]
		if old != owner && g.Members[old].Draining && !slices.Contains(serve, owner) && !slices.Contains(serve, old) {
			return fmt.Errorf("%w: %s still has old flows, which a second redistribution would break; "+
				"hamgr scale status %s shows them", ErrWrongPhase, g.Members[old].Domain, g.Name)
		}
	}

	g.Serve, g.Replacing, g.Deadline, g.Since, g.Reason = serve, c.Scale.Replacing, c.Scale.Deadline, c.Time, c.Cause
	for i := range g.Members {
		m := &g.Members[i]
		wanted := slices.Contains(serve, i)
		m.Leaving = !wanted && m.Phase != MemberOff
		if wanted && (m.Phase == MemberOff || m.Phase == MemberStopping) {
			m.Phase, m.Since = MemberStarting, c.Time
		}
	}

	return nil
}

// resize applies ScaleGrow and ScaleShrink, which activate or deactivate one member.
func (g *ScaleGroup) resize(s *State, c Command) error {
	serve := slices.Clone(g.Serve)
	grow := c.Kind == ScaleGrow
	if g.Most == 0 { // without autoscaling, an operator may choose any size
		g.Least, g.Most = 1, len(g.Members)
		defer func() { g.Least, g.Most = 0, 0 }()
	}
	if grow && len(serve) >= g.Most || !grow && len(serve) <= g.Least {
		return fmt.Errorf("%w: %d members of %q are active, and the allowed range is %d to %d",
			ErrWrongPhase, len(serve), g.Name, g.Least, g.Most)
	}
	if !g.stable() {
		return fmt.Errorf("%w: the previous change of %q is still in progress", ErrWrongPhase, g.Name)
	}

	if others := withoutMember(serve, g.Heard); !grow {
		serve = withoutMember(serve, others[len(others)-1])
	} else if next := g.nextMember(s); next >= 0 {
		serve = append(serve, next)
	}

	for i := range g.Members { // the measured loads do not apply to the new distribution
		g.Members[i].Load = ""
	}
	c.Scale = &ScaleStep{Serve: serve}
	return g.order(c)
}

// nextMember returns the inactive member to activate, or -1 if there is none. It prefers a member whose host runs no
// other member.
func (g *ScaleGroup) nextMember(s *State) int {
	best, alone := -1, false
	for i, m := range g.Members {
		if slices.Contains(g.Serve, i) {
			continue
		}
		here := !slices.ContainsFunc(g.Members, func(other ScaleMember) bool {
			return other.UUID != m.UUID && other.Phase != MemberOff && s.MemberNode(other) == s.MemberNode(m)
		})
		if best < 0 || here && !alone {
			best, alone = i, here
		}
	}
	return best
}

// setMemberPhase records a member's new phase, as reported by its host or inferred from that host's failure.
func (g *ScaleGroup) setMemberPhase(c Command) error {
	m := &g.Members[c.Scale.Member]
	confirmed := m.Missing && !c.Scale.Missing
	switch phase := c.Scale.Phase; {
	case phase == MemberOff && m.Phase == MemberOff && confirmed:
	case phase == MemberStopping && m.Phase == MemberOff && confirmed: // it survived, but others now have its flows
	case phase == m.Phase:
		return fmt.Errorf("%w: %s is already %s", ErrWrongPhase, m.Domain, phase)
	case phase == MemberRuns && m.Phase == MemberStarting:
	case phase == MemberStarting && m.Phase == MemberOff: // its user has started it
	case phase == MemberStarting && m.Phase == MemberRuns && c.Scale.Member != g.Heard: // it is not working yet
		g.giveBack(c.Scale.Member)
	case phase == MemberOff:
		m.Draining, m.Leaving = false, false
		if left := withoutMember(g.Serve, c.Scale.Member); len(left) > 0 {
			g.Serve = left
		}
	default:
		return fmt.Errorf("%w: %s is %s, and cannot change to %s", ErrWrongPhase, m.Domain, m.Phase, phase)
	}
	m.Phase, m.Since, m.Missing, m.Load = c.Scale.Phase, c.Time, c.Scale.Missing, ""
	return nil
}

func withoutMember(all []int, one int) []int {
	return slices.DeleteFunc(slices.Clone(all), func(i int) bool { return i == one })
}

// giveBack returns a member's slots to their previous owners, or to the visible member if those are not running.
func (g *ScaleGroup) giveBack(member int) {
	for slot, owner := range g.Slots {
		if owner != member {
			continue
		}
		g.Slots[slot] = g.Heard
		if old := g.Before[slot]; old != member && g.Members[old].Phase == MemberRuns {
			g.Slots[slot] = old
		}
	}
}

// drained records that a member has no old flows left in the slots that it has lost.
func (g *ScaleGroup) drained(member int) {
	g.Members[member].Draining = false
	for slot := range g.Slots {
		if g.Before[slot] == member {
			g.Before[slot] = g.Slots[slot]
		}
	}
}

// progress makes the changes that follow automatically from a command, such as stopping members that have drained. The
// visible member stops last, after its successor has been announced to the network.
func (g *ScaleGroup) progress(now time.Time) {
	g.reassignFromOffMembers()
	if h := g.Members[g.Heard]; h.Leaving && !h.Draining && g.settled() {
		if next := slices.IndexFunc(g.Serve, func(i int) bool { return g.Members[i].Phase == MemberRuns }); next >= 0 {
			g.Heard, g.Announced = g.Serve[next], false
		}
	}
	for i := range g.Members {
		m := &g.Members[i]
		needed := m.Draining || slices.Contains(g.Slots, i) || i == g.Heard || !g.Announced
		if m.Leaving && !needed && (m.Phase == MemberRuns || m.Phase == MemberStarting) {
			m.Phase, m.Since = MemberStopping, now
		}
	}
}

// reassignFromOffMembers moves the slots and the visibility of members that are off to a running member, preferably an
// active one.
func (g *ScaleGroup) reassignFromOffMembers() {
	off := func(i int) bool { return g.Members[i].Phase == MemberOff }
	heir := -1
	for i, m := range g.Members {
		if m.Phase == MemberRuns && (heir < 0 || slices.Contains(g.Serve, i) && !slices.Contains(g.Serve, heir)) {
			heir = i
		}
	}

	if heir < 0 {
		return // the group has to wait until a member runs
	}
	if !slices.ContainsFunc(g.Serve, func(i int) bool { return !off(i) }) {
		g.Serve, g.Members[heir].Leaving = []int{heir}, false
	}

	for slot, owner := range g.Slots {
		if old := g.Before[slot]; off(owner) && g.Members[old].Phase == MemberRuns {
			g.Slots[slot] = old
		} else if off(owner) {
			g.Slots[slot] = heir
		}
		if off(g.Before[slot]) {
			g.Before[slot] = g.Slots[slot]
		}
	}

	if off(g.Heard) {
		g.Heard, g.Announced = heir, false
	}
}

// settled reports whether the slots are divided among the active members as requested.
func (g ScaleGroup) settled() bool { return slices.Equal(g.Slots, g.targetSlots()) }

// stable reports whether the latest change is complete: no member is starting, draining or stopping.
func (g ScaleGroup) stable() bool {
	return g.settled() && !slices.ContainsFunc(g.Members, func(m ScaleMember) bool {
		return m.Draining || m.Phase == MemberStarting || m.Phase == MemberStopping
	})
}

// replacementDone reports whether a replacement is complete, so that the group can be removed. It is not while a member
// is missing: that guest may still be running, and only the group keeps it hidden.
func (g ScaleGroup) replacementDone() bool {
	if !g.Replacing || !g.settled() || !g.Announced {
		return false
	}
	missing := slices.ContainsFunc(g.Members, func(m ScaleMember) bool { return m.Missing })
	return g.running() == 1 && !missing && g.Members[g.Heard].Phase == MemberRuns
}
