package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// A switch may send flows directly to a member only if that member knows the flows of the others. This file copies
// the flow tables between hosts.

// Inform applies the given version of a group to a member on this host, and imports the other members' flows. After
// that, a switch may send new flows directly to the member.
func (m *Members) Inform(ctx context.Context, name string, version uint64) error {
	c, err := m.await(ctx, name, version)
	if err != nil {
		return err
	}
	c.info.NICs, err = m.nics(ctx, name)
	if err != nil {
		return err
	}

	if err := c.apply(ctx); err != nil {
		return err
	}
	if err := c.importFlows(ctx); err != nil {
		return err
	}

	owner := splitFor(c.g, c.number, active).Owner
	return c.updateSplit(func(is steer.Split) steer.Split {
		is.Informed = is.Owner == owner
		return is
	})
}

// await waits until this host has received the given version of a local member's group, and returns its reconciler.
func (m *Members) await(ctx context.Context, name string, version uint64) (*reconciler, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		s := m.node.Cluster.State()
		for _, g := range s.ScaleGroups {
			number := slices.IndexFunc(g.Members, func(one core.ScaleMember) bool {
				return one.Domain == name && s.MemberNode(one) == m.node.Name
			})
			if number >= 0 && g.Version == version {
				return &reconciler{Members: m, s: s, g: g, number: number, role: active}, nil
			}
		}
		if wait.Sleep(ctx, 10*time.Millisecond) != nil {
			return nil, fmt.Errorf("%s is not a member on %s in version %d of its group", name, m.node.Name, version)
		}
	}
}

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

// Flows returns the flows of a member that runs on this host.
func (m *Members) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	nics, err := m.nics(ctx, name)
	if err != nil {
		return nil, err
	}
	flows := []steer.Known{}
	err = withTables(nics, func(t *steer.Tables) (err error) {
		flows, err = t.Flows(maxTCPIdle)
		return err
	})
	if errors.Is(err, steer.ErrNone) {
		err = nil
	}
	return flows, err
}
