package api

import (
	"context"
	"encoding/json"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
)

// Hosts returns the client for the node at a management address. It has the methods of [hosts.At].
//
// Deprecated: Use [hosts.At] with [rpc.Over].
type Hosts func(addr string) *client.Client

func (h Hosts) at(n core.Node) hosts.Host { return rpc.Over(h(n.Addr)) }

// Needs calls [hosts.At.Needs].
func (h Hosts) Needs(ctx context.Context, s core.State, p core.Protection) (json.RawMessage, error) {
	return hosts.At(h.at).Needs(ctx, s, p)
}

// CanTake calls [hosts.At.CanTake].
func (h Hosts) CanTake(ctx context.Context, n core.Node, needs json.RawMessage) error {
	return hosts.At(h.at).CanTake(ctx, n, needs)
}
