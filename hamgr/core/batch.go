package core

import "maps"

// Readers share a State without a lock, so a command that changes one guest has to copy State.Protections first. That
// copy is nearly all that a command costs in a large cluster: Go allocates each entry of such a map separately. A Batch
// makes the copy once for all of its commands.

// Batch applies consecutive commands whose intermediate states nobody reads. It is not safe for concurrent use.
type Batch struct{ state State }

// NewBatch returns a batch that continues from s, and never changes it.
func NewBatch(s State) *Batch { return &Batch{state: s} }

// Apply is like the function Apply. It also returns the command's event, or the zero value if it has recorded none.
func (b *Batch) Apply(index uint64, c Command) (Event, error) { return b.state.applyOwned(index, c) }

// SetManagers is like the function SetManagers.
func (b *Batch) SetManagers(index uint64, managers map[string]string) {
	SetManagers(&b.state, index, managers)
}

// State returns the result so far, which later commands do not change.
func (b *Batch) State() State {
	b.state.ownsProtections = false
	return b.state
}

// ownProtections makes s.Protections writable. A command must not be refused once it has written there, because in a
// Batch nothing would undo that.
func (s *State) ownProtections() {
	if !s.ownsProtections {
		s.Protections, s.ownsProtections = maps.Clone(s.Protections), true
	}
}

// put stores a guest. See ownProtections.
func (s *State) put(p Protection) {
	if s.ownProtections(); s.Protections == nil {
		s.Protections = map[string]Protection{}
	}
	s.Protections[p.Domain] = p
}

// before returns s as the rules that follow a command need it: later writes do not reach the command's guest.
func (s State) before(c Command) State {
	if p, known := s.Protections[c.Domain]; known {
		s.Protections = map[string]Protection{c.Domain: p}
	} else {
		s.Protections = nil
	}
	return s
}
