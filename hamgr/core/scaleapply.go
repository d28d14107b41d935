package core

import (
	"fmt"
	"maps"
)

// scale applies a command for a scale group.
func scale(s *State, c Command) (Event, error) {
	if c.Scale == nil {
		return Event{}, fmt.Errorf("%w: %s of %q lacks the step", ErrBadCommand, c.Kind, c.Domain)
	}
	if c.Kind == ScaleCreate {
		return createGroup(s, c)
	}

	g, ok := s.ScaleGroups[c.Domain]
	if !ok {
		return Event{}, fmt.Errorf("%w: %q", ErrUnknownScaleGroup, c.Domain)
	}
	if c.Generation != 0 && c.Generation != g.Version {
		return Event{}, fmt.Errorf("%w: %s of %q was based on version %d, but the current version is %d",
			ErrStaleGeneration, c.Kind, c.Domain, c.Generation, g.Version)
	}

	g = g.clone()
	g.Version++
	event, err := g.step(s, c)
	if err != nil {
		return Event{}, err
	}

	g.progress(c.Time)
	event.Domain, event.Generation = g.Name, g.Version
	if g.replacementDone() { // the event names the remaining member
		event.Node, event.Target = s.MemberNode(g.Members[g.Heard]), g.Members[g.Heard].Domain
	}

	if c.Kind == ScaleRemove || g.replacementDone() {
		s.ScaleGroups = maps.Clone(s.ScaleGroups)
		delete(s.ScaleGroups, g.Name)
		return event, nil
	}
	s.ScaleGroups = with(s.ScaleGroups, g.Name, g)
	return event, nil
}

// createGroup applies ScaleCreate. The first member starts with all slots.
func createGroup(s *State, c Command) (Event, error) {
	if g := c.Scale.Group; g == nil || g.Name == "" || len(g.Members) == 0 || len(g.Members) > ScaleMembersMost {
		return Event{}, fmt.Errorf("%w: a scale group needs a name and 1 to %d members",
			ErrBadCommand, ScaleMembersMost)
	}
	g := c.Scale.Group.clone()
	if _, ok := s.ScaleGroups[g.Name]; ok {
		return Event{}, fmt.Errorf("%w: scale group %q already exists", ErrWrongPhase, g.Name)
	}
	if g.Most != 0 && (g.Least < 1 || g.Least > g.Most || g.Most > len(g.Members)) {
		return Event{}, fmt.Errorf("%w: invalid range of %d to %d active members for a group of %d",
			ErrBadCommand, g.Least, g.Most, len(g.Members))
	}

	for i := range g.Members {
		m := &g.Members[i]
		if m.Domain == "" || m.UUID == "" || len(m.MACs) == 0 || len(m.MACs) != len(g.Members[0].MACs) {
			return Event{}, fmt.Errorf("%w: member %q of %q has no UUID, or its network interfaces differ from "+
				"the others", ErrBadCommand, m.Domain, g.Name)
		}
		if _, ok := s.Nodes[m.Node]; !ok {
			return Event{}, unknownNode(m.Node)
		}
		if other, _, ok := s.MemberOf(m.UUID); ok {
			return Event{}, fmt.Errorf("%w: %s is already a member of %q", ErrWrongPhase, m.Domain, other.Name)
		}
		m.Phase, m.Since, m.Draining, m.Leaving = MemberStarting, c.Time, false, false
		if g.Most != 0 && i >= g.Least {
			m.Phase = MemberOff
		}
	}

	g.Serve = []int{0}
	for i := 1; i < g.Least; i++ {
		g.Serve = append(g.Serve, i)
	}
	g.Heard, g.Announced, g.Version, g.Since, g.Reason = 0, true, 1, c.Time, c.Cause
	g.Slots, g.Before = make([]int, ScaleSlots), make([]int, ScaleSlots)
	s.ScaleGroups = with(s.ScaleGroups, g.Name, g)
	return Event{Domain: g.Name, Node: g.Members[0].Node, Target: g.Members[0].Domain, Generation: 1}, nil
}

// step applies a command to an existing group.
func (g *ScaleGroup) step(s *State, c Command) (Event, error) {
	if c.Scale.Member < 0 || c.Scale.Member >= len(g.Members) {
		return Event{}, fmt.Errorf("%w: %q has no member %d", ErrBadCommand, g.Name, c.Scale.Member)
	}
	m := &g.Members[c.Scale.Member]
	about := Event{Node: s.MemberNode(*m), Target: m.Domain}
	switch c.Kind {
	case ScaleOrder:
		return Event{}, g.order(c)
	case ScaleStarted, ScaleStopped, ScaleLost, ScaleMemberIs:
		return about, g.setMemberPhase(c)
	case ScaleBusy:
		m.Load = c.Scale.Load
		return about, nil
	case ScaleSplit:
		if why := g.whyNotSplit(); why != "" {
			return Event{}, fmt.Errorf("%w: %s", ErrWrongPhase, why)
		}
		g.split()
	case ScaleDrained:
		if !m.Draining {
			return Event{}, fmt.Errorf("%w: %s has no old flows to drain", ErrWrongPhase, m.Domain)
		}
		g.drained(c.Scale.Member)
		return about, nil
	case ScaleAnnounced:
		if c.Scale.Member != g.Heard || g.Announced {
			return Event{}, fmt.Errorf("%w: %s has no pending announcement", ErrWrongPhase, m.Domain)
		}
		g.Announced = true
		return about, nil
	case ScaleGrow, ScaleShrink:
		return Event{}, g.resize(s, c)
	case ScaleRemove:
		if g.running() > 1 {
			return Event{}, fmt.Errorf("%w: %d members of %q are running and would all answer at the same addresses; "+
				"run hamgr scale cancel %s first", ErrWrongPhase, g.running(), g.Name, g.Name)
		}
		for _, m := range g.Members {
			if node := s.MemberNode(m); m.Missing && s.Nodes[node].Name != "" {
				return Event{}, fmt.Errorf("%w: %s may still be running on %s, which is unreachable; if %s is "+
					"permanently down, run hamgr node remove %s first", ErrWrongPhase, m.Domain, node, node, node)
			}
		}
	default:
		return Event{}, fmt.Errorf("%w: %w %q", ErrBadCommand, ErrUnknownKind, c.Kind)
	}
	return Event{}, nil
}
