package primary

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/agent/internal/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Probe asks a service once, from this host.
func Probe(ctx context.Context, q core.Probe) error { return guestwatch.Probe(ctx, q) }

// ProbeFrom returns a Probe for one guest, which can also ask its agent.
func ProbeFrom(n *node.Node, guest string) func(context.Context, core.Probe) error {
	return func(ctx context.Context, q core.Probe) error { return guestwatch.ProbeGuest(ctx, n, guest, q) }
}
