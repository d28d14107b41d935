package cluster

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// poolsFor is how long a host's report of its pools is used before it is asked again.
const poolsFor = 30 * time.Second

type poolReport struct {
	pools []core.Pool
	asked time.Time
}

func (c *Candidates) refreshPools(n core.Node) {
	if c.AskPools != nil {
		report := poolReport{c.AskPools(n), time.Now()}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pools[n.Name] = report
	}
}

// lastPools returns core.View.Pools for these nodes. That never waits, and renews an old report in the background.
func (c *Candidates) lastPools(nodes map[string]core.Node, now time.Time) func(node string) []core.Pool {
	return func(node string) []core.Pool {
		c.mu.Lock()
		defer c.mu.Unlock()
		last := c.pools[node]
		if now.Sub(last.asked) > poolsFor {
			c.pools[node] = poolReport{last.pools, now}
			go c.refreshPools(nodes[node])
		}
		return last.pools
	}
}
