package core

import "cmp"

// A guest's "home" is its preferred host. A guest moves back there automatically only after a clean shutdown of that
// host (failback.go). Otherwise an operator chooses the time, because every move is a risk.

// HomeHost returns the guest's preferred host, or "" if it has none.
func (p Protection) HomeHost() string { return cmp.Or(p.Prefer, p.KeptHome, p.Home) }

// evacuate moves a guest off its host. If the guest was protected below level 4, and so has no preferred host, the
// host that it leaves becomes the preferred one.
func (d *decider) evacuate(p Protection, cause string) decision {
	return propose(p, Command{Kind: Move, Cause: cause, Home: p.homeAfterEvacuation()})
}

func (p Protection) homeAfterEvacuation() string { return cmp.Or(p.KeptHome, p.Home, p.Primary) }
