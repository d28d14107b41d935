package chaos

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

// claimInterval is how often a campaign renews its claim on the hosts.
const claimInterval = 8 * time.Second

// claim keeps other campaigns off the hosts until release is called. Errors are ignored, because a host may be down,
// and a claim that is not renewed expires.
func (c *Campaign) claim(ctx context.Context, s apiv1.Status) (release func()) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var keeping sync.WaitGroup
	keeping.Go(func() {
		for wait.Sleep(detached, claimInterval) == nil {
			ctx, cancel := context.WithTimeout(detached, pace.call)
			hosts.Ask(nodeNames(s), func(node string) (apiv1.Chaos, error) { return c.Cluster.Host(ctx, node) })
			cancel()
		}
	})
	return func() {
		cancel()
		keeping.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pace.call)
		defer cancel()
		hosts.Ask(nodeNames(s), func(node string) (any, error) { return nil, c.Cluster.Release(ctx, node) })
	}
}
