package core

import (
	"fmt"
	"maps"
	"time"
)

// ScaleSlots is into how many parts the new flows of a scale group are divided (package steer).
const ScaleSlots = 16

// ScaleMembersMost is how many guests a scale group can have.
const ScaleMembersMost = 8

// ScaleGroup is guests that serve one network function together (NFV-REL 002, clause 6.2). A flow stays with the guest that has its state.
//
// Members are known by their numbers: their hosts have them in the tables at the taps.
type ScaleGroup struct {
	Name    string        `json:"name"`
	Members []ScaleMember `json:"members"`
	// Serve are the members that are to get new flows. When all of them run, the slots are divided among them.
	Serve  []int `json:"serve"`
	Slots  []int `json:"slots"`  // who gets the new flows of a slot
	Before []int `json:"before"` // who got them before, and may have old ones
	// Heard is the member that others find at the group's addresses. Announced: its host has told the network.
	Heard     int  `json:"heard"`
	Announced bool `json:"announced"`

	ScaleOptions
	Replacing bool      `json:"replacing,omitempty"` // the group ends when only one member runs
	Deadline  time.Time `json:"deadline,omitzero"`   // then the old flows that are left are cut
	Version   uint64    `json:"version"`             // raised by each change
	Since     time.Time `json:"since"`               // of the newest order
	Reason    string    `json:"reason,omitempty"`
}

// ScaleOptions are how flows are told apart and members are chosen.
type ScaleOptions struct {
	// ClientSide is the bridge on the clients' side of guests that translate addresses: all flows of a client go to one member. Empty:
	// ports decide.
	ClientSide string        `json:"client_side,omitempty"`
	Watch      time.Duration `json:"watch_ns,omitempty"` // for how long a member's flows are watched before it may lose new ones: a silent one is not known earlier
	Least      int           `json:"least,omitempty"`    // with Most: how many members serve, as their load asks for
	Most       int           `json:"most,omitempty"`
}

// ScaleMember is a guest of a scale group.
type ScaleMember struct {
	Domain string      `json:"domain"`
	UUID   string      `json:"uuid"`
	Node   string      `json:"node"`          // where it is while it is not protected: see State.MemberNode
	MACs   []string    `json:"macs"`          // of its interfaces, in the same order as those of the others
	Own    []string    `json:"own,omitempty"` // addresses that no other member has
	Phase  MemberPhase `json:"phase"`
	Since  time.Time   `json:"since"` // of the phase
	// Draining: it has lost slots, and still has their flows. Leaving: it is to be shut down when they have ended.
	Draining bool `json:"draining,omitempty"`
	Leaving  bool `json:"leaving,omitempty"`
	// Missing: it was given up with its host, which has not said since that it does not run.
	Missing bool       `json:"missing,omitempty"`
	Load    MemberLoad `json:"load,omitempty"`
}

// MemberLoad is what a member has to do, as its host has found it for a while; empty: neither much nor little.
type MemberLoad string

// The loads of a member.
const (
	MemberBusy MemberLoad = "busy"
	MemberIdle MemberLoad = "idle"
)

// NetworkCard is one of a domain that may be off.
type NetworkCard struct {
	MAC     string `json:"mac"`
	Network string `json:"network"` // libvirt's name of it, or that of its bridge; empty: hamgr does not see what passes there
}

// MemberPhase is what a member of a scale group does.
type MemberPhase string

// The phases of a member. Its host starts it and shuts it down, and says so.
const (
	MemberOff      MemberPhase = "off"
	MemberStarting MemberPhase = "starting"
	MemberRuns     MemberPhase = "running"
	MemberStopping MemberPhase = "stopping"
)

// ScaleStep is the part of a command that is about a scale group. Command.Domain is its name, Command.Generation the version that the command
// was decided on; 0: any.
type ScaleStep struct {
	Group     *ScaleGroup `json:"group,omitempty"`     // ScaleCreate
	Serve     []int       `json:"serve,omitempty"`     // ScaleOrder
	Replacing bool        `json:"replacing,omitempty"` // ScaleOrder
	Deadline  time.Time   `json:"deadline,omitzero"`   // ScaleOrder
	Member    int         `json:"member,omitempty"`    // of those about a member
	Phase     MemberPhase `json:"phase,omitempty"`     // ScaleStarted, ScaleStopped, ScaleLost, ScaleMemberIs
	Missing   bool        `json:"missing,omitempty"`   // ScaleLost: nobody there has said so
	Load      MemberLoad  `json:"load,omitempty"`      // ScaleBusy
}

// MemberNode is the host that has a member.
func (s State) MemberNode(m ScaleMember) string {
	if p, ok := s.Protections[m.Domain]; ok && p.UUID == m.UUID {
		return p.Primary
	}
	if e, ok := s.Ended[m.Domain]; ok && e.UUID == m.UUID {
		return e.Primary
	}
	return m.Node
}

// MemberOf is the scale group of a guest, and its number there.
func (s State) MemberOf(uuid string) (g ScaleGroup, number int, ok bool) {
	for _, g := range s.ScaleGroups {
		for i, m := range g.Members {
			if m.UUID == uuid {
				return g, i, true
			}
		}
	}
	return g, 0, false
}

// scale applies a command on a scale group.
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
		return Event{}, fmt.Errorf("%w: %s of %q was based on version %d, but the current version is %d", ErrStaleGeneration, c.Kind, c.Domain, c.Generation, g.Version)
	}
	g = g.clone()
	g.Version++
	event, err := g.step(s, c)
	if err != nil {
		return Event{}, err
	}
	g.goOn(c.Time)
	event.Domain, event.Generation = g.Name, g.Version
	if g.over() { // the event is about who is left
		event.Node, event.Target = s.MemberNode(g.Members[g.Heard]), g.Members[g.Heard].Domain
	}
	if c.Kind == ScaleRemove || g.over() {
		s.ScaleGroups = maps.Clone(s.ScaleGroups)
		delete(s.ScaleGroups, g.Name)
		return event, nil
	}
	s.ScaleGroups = with(s.ScaleGroups, g.Name, g)
	return event, nil
}

func createGroup(s *State, c Command) (Event, error) {
	if c.Scale.Group == nil || c.Scale.Group.Name == "" || len(c.Scale.Group.Members) == 0 || len(c.Scale.Group.Members) > ScaleMembersMost {
		return Event{}, fmt.Errorf("%w: a scale group needs a name and 1 to %d members", ErrBadCommand, ScaleMembersMost)
	}
	g := c.Scale.Group.clone()
	if _, ok := s.ScaleGroups[g.Name]; ok {
		return Event{}, fmt.Errorf("%w: scale group %q already exists", ErrWrongPhase, g.Name)
	}
	if g.Most != 0 && (g.Least < 1 || g.Least > g.Most || g.Most > len(g.Members)) {
		return Event{}, fmt.Errorf("%w: invalid range of %d to %d active members for a group of %d", ErrBadCommand, g.Least, g.Most, len(g.Members))
	}
	for i := range g.Members {
		m := &g.Members[i]
		if m.Domain == "" || m.UUID == "" || len(m.MACs) == 0 || len(m.MACs) != len(g.Members[0].MACs) {
			return Event{}, fmt.Errorf("%w: member %q of %q has no UUID, or its network interfaces differ from the others", ErrBadCommand, m.Domain, g.Name)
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

// step changes the group as the command says.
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
		return about, g.memberIs(c)
	case ScaleBusy:
		m.Load = c.Scale.Load
		return about, nil
	case ScaleSplit:
		if why := g.waitsFor(); why != "" {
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
			return Event{}, fmt.Errorf("%w: %d members of %q are running and would all answer at the same addresses; run hamgr scale cancel %s first", ErrWrongPhase, g.running(), g.Name, g.Name)
		}
		for _, m := range g.Members {
			if node := s.MemberNode(m); m.Missing && s.Nodes[node].Name != "" {
				return Event{}, fmt.Errorf("%w: %s may still be running on %s, which is unreachable; if %s is permanently down, run hamgr node remove %s first", ErrWrongPhase, m.Domain, node, node, node)
			}
		}
	default:
		return Event{}, fmt.Errorf("%w: %w %q", ErrBadCommand, ErrUnknownKind, c.Kind)
	}
	return Event{}, nil
}
