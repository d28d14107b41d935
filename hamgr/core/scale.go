package core

import (
	"fmt"
	"maps"
	"time"
)

// ScaleSlots is the number of hash buckets into which a scale group's new flows are divided (package steer).
const ScaleSlots = 16

// ScaleMembersMost is the largest number of guests in a scale group.
const ScaleMembersMost = 8

// ScaleGroup is a set of guests that serve one network function together (NFV-REL 002, clause 6.2). A flow stays with
// the member that has its state.
//
// Members are identified by their index in Members, which the hosts also use in their BPF maps.
type ScaleGroup struct {
	Name    string        `json:"name"`
	Members []ScaleMember `json:"members"`
	// Serve lists the active members, which should receive new flows. Once they all run, the slots are divided among
	// them.
	Serve  []int `json:"serve"`
	Slots  []int `json:"slots"`  // by slot, the member that receives its new flows
	Before []int `json:"before"` // by slot, the previous owner, which may still have old flows
	// Heard is the visible member: the one that answers ARP for the group's addresses. The others are hidden. Announced
	// means that its host has announced it to the network.
	Heard     int  `json:"heard"`
	Announced bool `json:"announced"`

	ScaleOptions
	Replacing bool      `json:"replacing,omitempty"` // the group is removed once only one member runs
	Deadline  time.Time `json:"deadline,omitzero"`   // when the remaining old flows are cut off
	Version   uint64    `json:"version"`             // incremented by every change
	Since     time.Time `json:"since"`               // the time of the latest ScaleOrder
	Reason    string    `json:"reason,omitempty"`
}

// ScaleOptions configure how flows are distributed, and how many members are active.
type ScaleOptions struct {
	// ClientSide is the bridge that faces the clients, for guests that do NAT. All flows of one client then go to the
	// same member. If it is empty, flows are distributed by their ports.
	ClientSide string `json:"client_side,omitempty"`
	// Watch is how long a member's flows are tracked before it may lose slots, so that idle flows are discovered too.
	Watch time.Duration `json:"watch_ns,omitempty"`
	// Least and Most bound the number of active members for autoscaling, which is off if Most is zero.
	Least int `json:"least,omitempty"`
	Most  int `json:"most,omitempty"`
}

// ScaleMember is one guest of a scale group.
type ScaleMember struct {
	Domain string      `json:"domain"`
	UUID   string      `json:"uuid"`
	Node   string      `json:"node"`          // its host while it is unprotected; see State.MemberNode
	MACs   []string    `json:"macs"`          // by interface, in the same order for all members
	Own    []string    `json:"own,omitempty"` // addresses that no other member has
	Phase  MemberPhase `json:"phase"`
	Since  time.Time   `json:"since"` // when it entered its phase
	// Draining means that it has lost slots, but still serves their old flows.
	Draining bool `json:"draining,omitempty"`
	// Leaving means that it will be shut down when those flows have ended.
	Leaving bool `json:"leaving,omitempty"`
	// Missing means that its host has failed, and has not yet confirmed that the guest is off.
	Missing bool       `json:"missing,omitempty"`
	Load    MemberLoad `json:"load,omitempty"`
}

// MemberLoad is a member's sustained load, as measured by its host. It is empty for a normal load.
type MemberLoad string

// The loads of a member.
const (
	MemberBusy MemberLoad = "busy"
	MemberIdle MemberLoad = "idle"
)

// NetworkCard is a network interface in the definition of a guest, which need not be running.
type NetworkCard struct {
	MAC string `json:"mac"`
	// Network is the name of its libvirt network or bridge. It is empty if hamgr cannot see the interface's traffic.
	Network string `json:"network"`
}

// MemberPhase is the run state of a member.
type MemberPhase string

// The phases of a member. Its host starts and stops it, and reports the result.
const (
	MemberOff      MemberPhase = "off"
	MemberStarting MemberPhase = "starting"
	MemberRuns     MemberPhase = "running"
	MemberStopping MemberPhase = "stopping"
)

// ScaleStep holds the arguments of a command for a scale group. Command.Domain is the group's name, and
// Command.Generation is the version that the command was decided on, or zero for any version.
type ScaleStep struct {
	Group     *ScaleGroup `json:"group,omitempty"`     // ScaleCreate
	Serve     []int       `json:"serve,omitempty"`     // ScaleOrder
	Replacing bool        `json:"replacing,omitempty"` // ScaleOrder
	Deadline  time.Time   `json:"deadline,omitzero"`   // ScaleOrder
	Member    int         `json:"member,omitempty"`    // the commands that concern one member
	Phase     MemberPhase `json:"phase,omitempty"`     // ScaleStarted, ScaleStopped, ScaleLost, ScaleMemberIs
	Missing   bool        `json:"missing,omitempty"`   // ScaleLost: the member's host has not confirmed it
	Load      MemberLoad  `json:"load,omitempty"`      // ScaleBusy
}

// MemberNode returns the host that a member is on.
func (s State) MemberNode(m ScaleMember) string {
	if p, ok := s.Protections[m.Domain]; ok && p.UUID == m.UUID {
		return p.Primary
	}
	if e, ok := s.Ended[m.Domain]; ok && e.UUID == m.UUID {
		return e.Primary
	}
	return m.Node
}

// MemberOf returns the scale group of the guest with the given UUID, and its member number.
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
