package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/linktest"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// testLink measures the link from this host to another one.
func (a *Agent) testLink(ctx context.Context, host string) (linktest.Result, error) {
	other, known := a.node.Cluster.State().Nodes[host]
	if !known {
		return linktest.Result{}, fmt.Errorf("the cluster has no host %q", host)
	}
	conn, err := a.node.Endpoint.Dial(ctx, transport.LinkTest, other.Addr)
	if errors.Is(err, transport.ErrNoService) {
		return linktest.Result{}, fmt.Errorf("hamgr on %s is too old for the test", host)
	}
	if err != nil {
		return linktest.Result{}, fmt.Errorf("connect to %s: %w", host, err)
	}
	return linktest.Measure(ctx, conn)
}
