package core

import "fmt"

// Unreported returns the running guests on a host that others depend on, and that it has not yet reported as Ready.
func (s State) Unreported(host string) (list []Protection) {
	seen := map[string]bool{}
	for _, p := range s.Protections {
		for _, name := range p.After {
			other := s.Protections[name]
			if !seen[name] && other.Primary == host && other.runs() && !s.isReady(other) {
				list, seen[name] = append(list, other), true
			}
		}
	}
	return list
}

// isReady reports whether the current daemon on the guest's host has reported it as Ready. Reports of earlier daemons
// do not count, so no guest is mistaken for ready after a power failure.
func (s State) isReady(p Protection) bool {
	return p.ReadyIn != "" && p.ReadyIn == s.Nodes[p.Primary].RunID
}

func noteReady(s *State, p *Protection, _ Command) (Event, bool, error) {
	if !p.runs() {
		return Event{}, false, fmt.Errorf("%w: %q is %s", ErrWrongPhase, p.Domain, p.Phase)
	}
	p.ReadyIn = s.Nodes[p.Primary].RunID
	return Event{}, false, nil
}
