package lead

import (
	"sync"

	"github.com/hamgr/hamgr/hamgr/core"
)

// census is what the leader needs to know about all guests of one state. A leader runs up to 50 rounds a second, and
// they mostly find the same state, so only the first of them examines every guest.
type census struct {
	state       *core.State
	index       uint64
	primaries   map[string]bool   // the hosts that have guests
	provisional []core.Protection // the guests whose failovers are not confirmed
	agenda      func() *core.Agenda
}

// censusOf returns the census of a state, and remembers the latest one.
func (m *Manager) censusOf(s *core.State) *census {
	if c := m.census.Load(); c != nil && c.state == s && c.index == s.Index && s.Index > 0 {
		return c
	}
	c := &census{state: s, index: s.Index, primaries: map[string]bool{}}
	c.agenda = sync.OnceValue(func() *core.Agenda { return core.NewAgenda(*s) })
	for _, p := range s.Protections {
		c.primaries[p.Primary] = true
		if p.Provisional {
			c.provisional = append(c.provisional, p)
		}
	}
	m.census.Store(c)
	return c
}

// Agenda returns the agenda of a result of Raft.State. It is made once for each state.
func (m *Manager) Agenda(s *core.State) *core.Agenda { return m.censusOf(s).agenda() }
