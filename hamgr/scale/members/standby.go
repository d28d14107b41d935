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

// prepare has the programs at the taps of a member's replica, asleep, and tells them the member's flows. So the guest misses none, and gets none
// of the others', from its first packet here on.
func (c *care) prepare(ctx context.Context) error {
	if err := c.apply(ctx); err != nil {
		return err
	}
	one := c.one()
	flows, err := c.at(one).Flows(ctx, one.Domain)
	if err != nil {
		return err
	}
	has, err := c.at(one).Addresses(ctx, one.Domain)
	if err != nil {
		return err
	}
	err = tables(c.info.NICs, func(t *steer.Tables) error {
		err := t.Know(flows, c.number)
		for i, n := range c.info.NICs { // a copy has to answer for these
			err = errors.Join(err, t.Say(n.Tap, card(has, i)))
		}
		return err
	})
	if err == nil && slices.ContainsFunc(c.g.Members, func(other core.ScaleMember) bool { return other.Draining && other.UUID != one.UUID }) {
		return c.hear(ctx) // they have flows in slots that are not theirs
	}
	return err
}

// Restoring is called before a guest that is restored here hears its network. Its own flows are known here. Until the others' are, too, what is in
// the middle of an unknown flow belongs to the owner of its slot, and not to the one before. This host was not told yet that some TCP connections have ended.
func (m *Members) Restoring(p core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort) {
	s := m.node.Cluster.State()
	g, number, ok := s.MemberOf(p.UUID)
	if !ok {
		return
	}
	m.mu.Lock()
	x := m.here[p.UUID]
	if x == nil {
		x = &member{group: g.Name, domain: p.Domain, fitted: makeup(g)}
		m.here[p.UUID] = x
	}
	x.deaf, x.slots = true, g.Slots
	m.mu.Unlock()
	if err := tables(nics, func(t *steer.Tables) error { return t.End(ended) }); err != nil && !errors.Is(err, steer.ErrNone) {
		m.node.Log.Warn("closed connections may be counted as old flows for hours", "group", g.Name, "domain", p.Domain, "err", err)
	}
	c := care{Members: m, s: s, g: g.Settled(), number: number, role: runs, info: virt.Info{NICs: nics}}
	if err := c.apply(context.Background()); err != nil {
		m.node.Log.Error("a restored member of a scale group will receive other members' flows until this is fixed", "group", g.Name, "domain", p.Domain, "err", err)
	}
}

// sinceRestored is the group as the taps of a restored member have to see it. Nobody has told this host of the flows that the guest got last, so what is
// unknown belongs to the owner of its slot, until the slots change. Of a member that is not heard, the host of the other one knows them.
func (c *care) sinceRestored() core.ScaleGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.here[c.one().UUID]
	if x == nil || x.slots == nil {
		return c.g
	}
	if !slices.Equal(x.slots, c.g.Slots) {
		x.slots = nil
	}
	if x.slots == nil || c.g.Heard != c.number {
		return c.g
	}
	return c.g.Settled()
}

// listen has the tables of a restored member know the flows of the others, which it does not get to see otherwise.
func (c *care) listen(ctx context.Context, x *member) error {
	c.mu.Lock()
	deaf := x.deaf
	c.mu.Unlock()
	if !deaf {
		return nil
	}
	if err := c.hear(ctx); err != nil {
		return fmt.Errorf("%s has not learned the other members' flows yet: %w", c.one().Domain, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	x.deaf = false
	return nil
}

// Flows are those of a member that runs here.
func (m *Members) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	nics, err := m.nics(ctx, name)
	if err != nil {
		return nil, err
	}
	flows := []steer.Known{}
	err = tables(nics, func(t *steer.Tables) (err error) { flows, err = t.Flows(silentMost); return err })
	if errors.Is(err, steer.ErrNone) {
		err = nil
	}
	return flows, err
}
