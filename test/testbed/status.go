package testbed

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Status asks one host.
func (b *Bed) Status(ctx context.Context, host string) (s apiv1.Status, err error) {
	err = b.json(ctx, &s, host, "status", "-o", "json")
	if s.Index == 0 { // A status from before the host's restart must not end a wait.
		s.Nodes, s.Protections = nil, nil
	}
	return s, err
}

// Events asks one host.
func (b *Bed) Events(ctx context.Context, host string) (e []core.Event, err error) {
	err = b.json(ctx, &e, host, "events", "-o", "json")
	return e, err
}

// WaitStatus polls a host until ok likes what it sees; ok gets g1, or nil.
func (b *Bed) WaitStatus(
	ctx context.Context, host string, limit time.Duration, what string, ok func(apiv1.Status, *apiv1.ProtectionStatus) bool,
) (apiv1.Status, error) {
	return b.AwaitStatus(ctx, host, limit, what, func(s apiv1.Status) bool {
		if len(s.Protections) == 0 {
			return ok(s, nil)
		}
		return ok(s, &s.Protections[0])
	})
}

// WaitCluster waits until all hosts are there and a leader is known.
func (b *Bed) WaitCluster(ctx context.Context) error { return b.WaitNodes(ctx, len(b.hosts)) }

// WaitNodes waits until so many nodes are alive and a leader is known.
func (b *Bed) WaitNodes(ctx context.Context, want int) error {
	_, err := b.WaitStatus(ctx, "h1", 5*time.Minute, fmt.Sprint(want, " nodes alive"),
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			n := 0
			for _, x := range s.Nodes {
				if x.State == "alive" {
					n++
				}
			}
			return s.Leader != "" && n == want
		})
	return err
}
