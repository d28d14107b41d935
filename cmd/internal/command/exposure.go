package command

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file estimates how long a drain or a move leaves each guest without a replica.

func addNoSeedFlag(c *cobra.Command, noSeed *bool) {
	c.Flags().BoolVar(noSeed, "no-seed", false,
		"give up the replica before copying the disks; a guest is unprotected during that copy")
}

// drainExposure returns the estimate in seconds for each guest that has one.
func drainExposure(s apiv1.Status, node string, q apiv1.DrainRequest) map[string]int {
	seconds := map[string]int{}
	for _, p := range s.Protections {
		hasNextHost := p.Pinned == "" && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Usable() && n.State != "silent" && n.Name != p.Primary && n.Name != p.Backup
		})
		affected := p.Phase == core.Protected && (p.Primary == node || p.Backup == node)
		seeded := s.Seeds() && p.Seedable() && !q.NoSeed && !q.UntilRestart
		if d := p.SyncTime(!seeded); affected && hasNextHost && d > 0 {
			seconds[p.Domain] = int(d.Seconds())
		}
	}
	return seconds
}

// moveExposure returns the estimate for a move, or 0. A move to a third host takes one sync before it and one after it.
func moveExposure(s apiv1.Status, p apiv1.ProtectionStatus, q apiv1.FailoverRequest) time.Duration {
	d := p.SyncTime(false)
	if q.To != "" {
		d += p.SyncTime(!s.Seeds() || !p.Seedable() || q.NoSeed)
	}
	return d
}

func (a *App) announceExposure(seconds map[string]int) {
	for _, guest := range slices.Sorted(maps.Keys(seconds)) {
		if d := time.Duration(seconds[guest]) * time.Second; d > 0 {
			fmt.Fprintf(a.ErrOut, "%s will run without a replica for about %s\n", guest, apiv1.Roughly(d))
		}
	}
}
