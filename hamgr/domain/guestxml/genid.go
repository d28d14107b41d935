package guestxml

import "uuid"

// RenewGenerationID gives a guest that has a VM generation ID a new one, and reports whether it has one. Call it
// whenever a guest goes back in time. A domain controller would otherwise reuse update numbers that its peers have
// seen, and a random number generator could repeat its output.
func (t Tree) RenewGenerationID() bool {
	id := t.SelectElement("genid")
	id.NotNil().SetText(uuid.New().String())
	return id != nil
}
