package serve

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// stateAfter implements cluster.Config.StateAfter.
func (n *Node) stateAfter(ctx context.Context, addr string, index uint64) (core.State, error) {
	path := fmt.Sprintf("/v1/log-state?after=%d", index)
	return client.Get[core.State](ctx, client.NewPeerClient(n.Endpoint, addr), path)
}
