package members

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A switch may send flows directly to a member only if that member knows the flows of the others. This file copies
// the flow tables between hosts.

// serves reports whether a member has old flows or receives new ones.
func serves(g core.ScaleGroup, i int) bool {
	return g.Members[i].Draining || slices.Contains(g.Slots, i)
}

// importFlows adds the flows of the other running members to this member's tables.
func (c *reconciler) importFlows(ctx context.Context) error {
	err := withTables(c.info.NICs, func(t *steer.Tables) error {
		for i, one := range c.g.Members {
			if i == c.number || one.Phase != core.MemberRuns || !serves(c.g, i) {
				continue
			}
			flows, err := c.hostOf(one).Flows(ctx, one.Domain)
			if err != nil {
				return err
			}
			// Skip closed connections, whose ports a new connection to this member may already be using.
			if err := t.Know(slices.DeleteFunc(flows, func(k steer.Known) bool { return k.Closed }), i); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, steer.ErrNone) {
		return nil
	}
	return err
}

// forget deletes the flows of members that no longer serve any. Otherwise a long-idle flow would still be sent there.
func (x *member) forget(t *steer.Tables, g core.ScaleGroup, number int) error {
	for i := range g.Members {
		gone := i != number && !serves(g, i)
		if gone && !x.forgotten[i] {
			if err := t.ForgetMember(i); err != nil {
				return err
			}
		}
		x.forgotten[i] = gone
	}
	return nil
}

// inform makes a member's host import the flows of all other members.
func (c *reconciler) inform(ctx context.Context, member int) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if member == c.number {
		return c.importFlows(ctx)
	}
	one := c.g.Members[member]
	if err := c.hostOf(one).Inform(ctx, one.Domain, c.g.Version); err != nil {
		return fmt.Errorf("%s has not learned the old flows: %w", c.s.MemberNode(one), err)
	}
	return nil
}
