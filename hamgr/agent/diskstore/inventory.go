package diskstore

import (
	"errors"

	"github.com/hamgr/hamgr/hamgr/core"
)

// highestPlausible keeps a user's directory with a long numeric name from using up the generations.
const highestPlausible = 1 << 48

// HighestGeneration returns the highest generation of any copy. A new cluster starts counting above it. After an error,
// the result covers the guests whose directories could be read.
func (s Store) HighestGeneration() (highest uint64, err error) {
	_, highest, err = s.Inventory()
	return highest, err
}

// Inventory is like HighestGeneration, but also lists the generations of all copies.
func (s Store) Inventory() (copies core.Inventory, highest uint64, err error) {
	copies = core.Inventory{}
	guests, err := s.Guests(core.State{})
	for _, g := range guests {
		generations, unread := s.generations(g)
		err = errors.Join(err, unread)
		for _, generation := range generations {
			if generation <= highestPlausible {
				copies[g.UUID] = append(copies[g.UUID], generation)
				highest = max(highest, generation)
			}
		}
	}
	return copies, highest, err
}
