package diskstore

import "github.com/hamgr/hamgr/hamgr/core"

// Inventory lists the directories of all copies, and returns their highest generation.
//
// Deprecated: Use [Store.HighestGeneration]. Hosts no longer register their copies.
func (s Store) Inventory() (copies core.Inventory, highest uint64, err error) { return s.inventory() }
