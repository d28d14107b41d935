package diskstore

import (
	"errors"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// highestPlausible keeps a user's directory with a long numeric name from using up the generations.
const highestPlausible = 1 << 48

// Inventory lists the directories of all copies for the host's registration, and returns their highest generation.
// After an error, the results cover the guests whose directories could be read.
func (s Store) Inventory() (copies core.Inventory, highest uint64, err error) {
	copies = core.Inventory{}
	guests, err := s.Guests(core.State{})
	for _, g := range guests {
		generations, unread := s.generations(g)
		err = errors.Join(err, unread)
		for _, generation := range generations {
			if generation <= highestPlausible {
				copies[g.UUID], highest = append(copies[g.UUID], generation), max(highest, generation)
			}
		}
	}
	return copies, highest, err
}

// history returns the generations of a guest's directories from old to new. Inherited copies come first, because their
// numbers were counted by another cluster.
func (s Store) history(g Guest, state core.State) ([]uint64, error) {
	var inherited, own []uint64
	generations, err := s.generations(g)
	for _, generation := range generations {
		if state.Inherits(s.Host, g.UUID, generation) {
			inherited = append(inherited, generation)
		} else {
			own = append(own, generation)
		}
	}
	return slices.Concat(inherited, own), err
}
