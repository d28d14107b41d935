package primary

import (
	"context"
	"log/slog"
	"maps"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/trace"
)

// guest is the state that all parts of a job share. It is safe for concurrent use.
type guest struct {
	orders
	domain   string
	log      *slog.Logger
	stats    *stats
	fate     *fateLog
	booted   atomic.Bool     // the guest has booted since its connections were last checked
	lifetime context.Context // the job's context, set by Start; package protocol passes no contexts
}

func newGuest(n *node.Node, known core.State, o core.Protection) *guest {
	return &guest{
		orders: orders{node: n, known: known, order: &o, changed: make(chan struct{})},
		domain: o.Domain, log: n.Log.With("domain", o.Domain, "side", "primary"),
		stats: newStats(), fate: &fateLog{panics: make(chan struct{})},
	}
}

func (g *guest) trace(k trace.Kind) {
	e := trace.Event{Kind: k, Domain: g.domain}
	if o := g.Order(); o != nil {
		e.Generation = o.Generation
	}
	g.node.Trace.Write(e)
}

// runsHere returns the guest's protection from the latest cluster state, and whether the guest runs on this host.
func (g *guest) runsHere() (o core.Protection, runs bool) {
	o = g.node.Cluster.State().Protections[g.domain]
	return o, runsOn(g.node.Name, o)
}

// otherHosts returns all nodes except this one and the witnesses.
func (g *guest) otherHosts() map[string]core.Node {
	nodes := maps.Clone(g.node.Cluster.State().Nodes)
	maps.DeleteFunc(nodes, func(name string, n core.Node) bool { return name == g.node.Name || n.Witness })
	return nodes
}

func runsOn(host string, o core.Protection) bool {
	running := o.Phase == core.Solo || o.Phase == core.Syncing || o.Phase == core.Protected
	return o.Primary == host && running && !o.Suspended
}

// endWith returns a context that is also cancelled when one of the channels is ready. It ignores nil channels.
func endWith(ctx context.Context, events ...<-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	for _, c := range events {
		if c == nil {
			continue
		}
		go func() {
			defer end()
			select {
			case <-ctx.Done():
			case <-c:
			}
		}()
	}
	return ctx, end
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
