package testbed

import (
	"context"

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
