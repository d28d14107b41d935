package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// RestorePlan is the part of a saved state that RestoreState puts back; see PlanRestore.
type RestorePlan struct {
	// Generation is higher than any generation that a host may have seen for these guests.
	Generation  uint64            `json:"generation"`
	Protections []Protection      `json:"protections"` // only their policies and primaries are used
	Definitions map[string]string `json:"definitions,omitempty"`
	// Certificates are added to State.Certificates for the nodes that have no entry there yet.
	Certificates map[string]string `json:"certificates,omitempty"`
}

// restoreState applies RestoreState. Each guest starts without a replica, on the host that runs it. The command is
// rejected if GenerationFloor has changed, because the hosts' reports remain valid only while no guest has been
// protected since.
func restoreState(s *State, c Command) (Event, error) {
	r := c.RestorePlan
	switch {
	case r == nil || r.Generation <= s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s needs protections and a generation above %d",
			ErrBadCommand, c.Kind, s.GenerationFloor)
	case len(s.Protections) > 0:
		return Event{}, fmt.Errorf("%w: the cluster protects %d guests, including %q; "+
			"a saved state can only be restored into a cluster that protects none",
			ErrAlreadyProtected, len(s.Protections), slices.Sorted(maps.Keys(s.Protections))[0])
	case c.Generation != s.GenerationFloor:
		return Event{}, fmt.Errorf("%w: %s was based on generation %d, but a protection has since ended at "+
			"generation %d", ErrStaleGeneration, c.Kind, c.Generation, s.GenerationFloor)
	}
	next := *s
	next.Protections, next.Definitions = map[string]Protection{}, map[string]string{}
	byUUID := map[string]string{}
	for _, p := range r.Protections {
		// checkOrder would examine all guests, but only these two can conflict with p. A zero value conflicts with nothing.
		sameName, sameUUID := next.Protections[p.Domain], next.Protections[byUUID[p.UUID]]
		rivals := State{Nodes: s.Nodes, Protections: map[string]Protection{sameName.Domain: sameName, sameUUID.Domain: sameUUID}}
		byUUID[p.UUID] = p.Domain
		if err := checkOrder(rivals, p); err != nil { // validates the protection policy
			return Event{}, err
		}
		if p.OnLoss == OnLossRestart {
			if r.Definitions[p.Domain] == "" {
				return Event{}, noDefinition(p)
			}
			next.Definitions[p.Domain] = r.Definitions[p.Domain]
		}
		p = p.withoutProgress()
		p.Backup, p.BackupRunID, p.Generation = "", "", r.Generation
		p.Phase, p.Since, p.Reason = Solo, c.Time, c.Cause
		next.Protections[p.Domain] = p
	}
	next.Certificates = maps.Clone(r.Certificates)
	for name, certificate := range s.Certificates {
		next.Certificates = with(next.Certificates, name, certificate)
	}
	next.GenerationFloor, next.RestoredIndex = r.Generation, next.Index
	*s = next
	return Event{Generation: r.Generation}, nil
}

// withoutProgress returns p with its defaults filled in and its Remarks cleared.
func (p Protection) withoutProgress() Protection {
	p.Mode, p.Epoch = cmp.Or(p.Mode, Buffer), cmp.Or(p.Epoch, DefaultEpoch)
	p.Remarks = Remarks{}
	return p
}

func noDefinition(p Protection) error {
	return fmt.Errorf("%w: %q cannot be restarted without a definition", ErrBadCommand, p.Domain)
}
