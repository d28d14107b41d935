package serve

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// holdsLastCopy reports whether this host has a replica of a guest's memory, and cannot confirm that the guest still
// runs on its primary. s may be outdated.
func holdsLastCopy(here string, s core.State, host hosts.At) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, p := range s.Protections {
		switch {
		case p.Mode == core.ModeRestart || p.Function:
		case p.Phase == core.Recovering && (p.Starting || p.ColdStart): // It is booting, and has no memory to lose.
		case p.Primary == here && p.Phase == core.Recovering:
			return true
		case p.Backup == here: // Even if s says that it is syncing, the replica may be complete by now.
			guests, _ := host(s.Nodes[p.Primary]).Guests(ctx) // An error confirms nothing.
			if !slices.ContainsFunc(guests, func(g apiv1.HostGuest) bool { return g.UUID == p.UUID && g.Running }) {
				return true
			}
		}
	}
	return false
}
