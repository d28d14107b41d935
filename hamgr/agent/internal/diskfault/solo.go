package diskfault

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// verdictTimeout is how long a host with failed storage waits for the leader before it gives up a replica.
const verdictTimeout = 5 * time.Second

// KeepReplica takes the command that reports the end of a session, and returns the one to propose. A guest on failed
// storage fails over instead of giving up its only good copy. The session may also have ended because the backup host
// is down, so that needs the leader's request to move the guest there. In restart mode, the replica outlives a stopped
// daemon, so only the leader gives it up. local lists this host's parts, which the cluster may not know yet.
func (g Guest) KeepReplica(ctx context.Context, c core.Command, local []core.Part) core.Command {
	if c.Kind != core.GoSolo {
		return c
	}
	state := g.State()
	record, failed := state.FailedStorage(state.Protections[g.Name], g.Host)
	if i := slices.IndexFunc(local, g.failedUnder); i >= 0 {
		record.Part, failed = local[i], true
	}
	if !failed {
		return c
	}

	leaves := false
	wait.Within(ctx, verdictTimeout, node.Pause, func() bool {
		p := g.State().Protections[g.Name]
		possible := p.Generation == c.Generation && g.mayFailOver(fault{})
		outlivesDaemon := p.Mode == core.ModeRestart && !record.Confined
		leaves = possible && (p.Moving || outlivesDaemon)
		return p.Moving || !possible
	})
	if !leaves {
		return c
	}
	return core.Command{
		Kind: core.FailOver, Domain: c.Domain, Generation: c.Generation, CannotEmit: true,
		Cause: record.Describe(g.Host),
	}
}

func (g Guest) failedUnder(p core.Part) bool {
	return p.Kind == core.StoragePart && p.Health == core.HealthFailed && slices.Contains(p.Guests, g.Name)
}
