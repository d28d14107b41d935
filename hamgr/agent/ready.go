package agent

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
)

// readyInterval is the time between two checks of a guest that other guests depend on.
const readyInterval = 500 * time.Millisecond

// inspectTimeout limits the wait for libvirt in one such check.
const inspectTimeout = 5 * time.Second

// reportReady tells the cluster when a guest on this host runs and passes its probe, so that the guests that depend on
// it can start. It returns when ctx ends.
func (a *Agent) reportReady(ctx context.Context) {
	a.node.Follow(ctx, nil, func(s core.State) time.Duration {
		var all sync.WaitGroup
		for _, p := range a.node.View(s).Own.Unreported(a.node.Name) {
			all.Go(func() {
				if a.isReady(ctx, p) {
					// After a failure, the next check proposes the command again.
					_ = a.node.Propose(ctx, core.Command{Kind: core.Ready, Domain: p.Domain, Generation: p.Generation})
				}
			})
		}
		all.Wait()
		return readyInterval
	})
}

func (a *Agent) isReady(ctx context.Context, p core.Protection) bool {
	inspecting, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if info, err := a.node.Libvirt.Inspect(inspecting, p.Domain); err != nil || info.UUID != p.UUID || !info.Running() {
		return false
	}
	return p.Probe.URL == "" || primary.ProbeFrom(a.node, p.Domain)(ctx, p.Probe) == nil
}
