package agent

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
)

// readyEvery is the time between two looks at a guest for which others may wait.
const readyEvery = 500 * time.Millisecond

// reportReady tells the cluster when a guest of this host runs and answers its probe, if others start after it.
func (a *Agent) reportReady(ctx context.Context) {
	a.node.Follow(ctx, nil, func(s core.State) time.Duration {
		var all sync.WaitGroup
		for _, p := range s.Guests().Unreported(a.node.Name) {
			all.Go(func() {
				if a.isReady(ctx, p) {
					_ = a.node.Propose(ctx, core.Command{Kind: core.Ready, Domain: p.Domain, Generation: p.Generation}) // or at the next look
				}
			})
		}
		all.Wait()
		return readyEvery
	})
}

func (a *Agent) isReady(ctx context.Context, p core.Protection) bool {
	look, cancel := context.WithTimeout(ctx, stillTimeout)
	defer cancel()
	if info, err := a.node.Libvirt.Inspect(look, p.Domain); err != nil || info.UUID != p.UUID || !info.Running() {
		return false
	}
	return p.Probe.URL == "" || primary.ProbeFrom(a.node, p.Domain)(ctx, p.Probe) == nil
}
