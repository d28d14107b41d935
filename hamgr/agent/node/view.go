package node

import (
	"reflect"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// View is a state of the cluster, prepared for the loops of one host. Nobody may change its maps.
type View struct {
	// Guests is the result of core.State.Guests.
	Guests core.State
	// Own is Guests with only those entries of Protections and Ended that this host may have to act on. It is for
	// iterating. Use Guests for lookups, because a guest that is missing here may well be protected.
	Own core.State

	source core.State
}

// View selects this host's part of a state. All callers share the result, so the cluster's guests are scanned once for
// each state, and not in each loop and at each tick. s may also be the Guests of an earlier result.
func (n *Node) View(s core.State) View {
	n.viewing.Lock()
	defer n.viewing.Unlock()
	if n.view == nil || !sameState(s, n.view.source) && !sameState(s, n.view.Guests) {
		guests := s.Guests()
		n.view = &View{Guests: guests, Own: ownPart(guests, n.Name), source: s}
	}
	return *n.view
}

// sameState reports whether a and b are copies of one state, which share their maps.
func sameState(a, b core.State) bool {
	address := func(m any) uintptr { return reflect.ValueOf(m).Pointer() }
	return a.Index == b.Index && address(a.Protections) == address(b.Protections) && address(a.Ended) == address(b.Ended)
}

func ownPart(s core.State, host string) core.State {
	own := s
	own.Protections, own.Ended = map[string]core.Protection{}, map[string]core.Ended{}
	runsHere := func(name string) bool { return s.Protections[name].Primary == host }
	for name, p := range s.Protections {
		hasRole := p.Primary == host || p.Backup == host || p.Former == host || p.Spare.Node == host
		mayHaveCopy := slices.Contains(p.Copies, host) || p.Phase == core.Lost
		if hasRole || mayHaveCopy || slices.ContainsFunc(p.After, runsHere) {
			own.Protections[name] = p
		}
	}
	for name, e := range s.Ended {
		if _, protected := s.Protections[name]; !protected && (e.Primary == host || e.OlderOn == host) {
			own.Ended[name] = e
		}
	}
	return own
}
