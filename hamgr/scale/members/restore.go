package members

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Restoring activates the programs of a guest that is being restored on this host. Call it before the guest receives
// packets. Only the guest's own flows are known here so far; afterRestore decides where the others go. ended lists the
// TCP connections that have closed since the flows were imported.
func (m *Members) Restoring(p core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort) {
	s := m.node.Cluster.State()
	g, number, ok := s.MemberOf(p.UUID)
	if !ok {
		return
	}

	m.mu.Lock()
	x := m.byUUID[p.UUID]
	if x == nil {
		x = &member{group: g.Name, domain: p.Domain, attachedFor: groupFingerprint(g)}
		m.byUUID[p.UUID] = x
	}
	x.needsFlows, x.restoredSlots = true, g.Slots
	m.mu.Unlock()

	err := withTables(nics, func(t *steer.Tables) error { return t.End(ended) })
	if err != nil && !errors.Is(err, steer.ErrNone) {
		m.node.Log.Warn("closed connections may be counted as old flows for hours",
			"group", g.Name, "domain", p.Domain, "err", err)
	}

	g = afterRestore(s, g, number)
	c := reconciler{Members: m, s: s, g: g, number: number, role: active, info: virt.Info{NICs: nics}}
	if err := c.apply(context.Background()); err != nil {
		m.node.Log.Error("a restored member of a scale group will receive other members' flows until this is fixed",
			"group", g.Name, "domain", p.Domain, "err", err)
	}
}

// effectiveGroup returns the group as the member's taps must see it. afterRestore applies from a restore until the
// slots change, and only to the visible member, because its host tracks the flows of the hidden ones.
func (c *reconciler) effectiveGroup() core.ScaleGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.byUUID[c.self().UUID]
	if x != nil && !slices.Equal(x.restoredSlots, c.g.Slots) {
		x.restoredSlots = nil
	}
	if x == nil || x.restoredSlots == nil || c.g.Heard != c.number {
		return c.g
	}
	return afterRestore(c.s, c.g, c.number)
}

// afterRestore returns the group as a restored member must see it. The host of a restored guest does not know the flows
// that the guest received last, so an unknown flow in such a guest's slot goes to that guest. A guest on its original
// host is taken to have no such gap. That host passes an unknown flow to the slot's previous owner, which may have an
// idle connection that no host has seen.
func afterRestore(s core.State, g core.ScaleGroup, restored int) core.ScaleGroup {
	g.Before = slices.Clone(g.Before)
	for slot, owner := range g.Slots {
		if m := g.Members[owner]; owner == restored || s.MemberNode(m) != m.Node {
			g.Before[slot] = owner
		}
	}
	return g
}

// catchUpAfterRestore imports the other members' flows once after a restore, because this host has not seen them.
func (c *reconciler) catchUpAfterRestore(ctx context.Context, x *member) error {
	c.mu.Lock()
	needsFlows := x.needsFlows
	c.mu.Unlock()
	if !needsFlows {
		return nil
	}
	if err := c.importFlows(ctx); err != nil {
		return fmt.Errorf("%s has not learned the other members' flows yet: %w", c.self().Domain, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	x.needsFlows = false
	return nil
}
