package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/internal/wait"
)

// withSwitches is now with switches that send new flows straight to their member.
func (c *care) withSwitches(ctx context.Context, x *member) error {
	now := func(ctx context.Context) error { return c.now(ctx, x) }
	if len(c.node.Switches) == 0 || c.role != runs {
		return now(ctx)
	}
	if c.g.Heard != c.number {
		x.handover = handover{}
		if err := c.awaitSwitches(ctx, x); err != nil {
			return err
		}
		return now(ctx)
	}
	info, err := c.guests.Inspect(ctx, c.one().Domain)
	if err != nil || !info.Running() {
		return now(ctx)
	}
	c.info = info
	want, err := straight(c.g, info.NICs, time.Now())
	if err != nil {
		return errors.Join(now(ctx), err)
	}
	x.inSwitches = inSwitches(c.g)
	return x.handover.step(ctx, time.Now(), around{
		switches: c.node.Switches, group: x.inSwitches, heard: c.number, others: others(c.g), follow: now, inform: c.inform,
	}, want)
}

// inform has a member's host hear of the flows of all others.
func (c *care) inform(ctx context.Context, member int) error {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	if member == c.number {
		return c.hear(ctx)
	}
	one := c.g.Members[member]
	if err := c.at(one).Inform(ctx, one.Domain, c.g.Version); err != nil {
		return fmt.Errorf("%s has not learned the old flows: %w", c.s.MemberNode(one), err)
	}
	return nil
}

// inSwitches is a name that no group of another cluster has.
func inSwitches(g core.ScaleGroup) string { return g.Name + " of " + g.Members[0].UUID }

// others are the members that get new flows and are not heard.
func others(g core.ScaleGroup) (list []int) {
	for _, owner := range g.Slots {
		if owner != g.Heard && !slices.Contains(list, owner) {
			list = append(list, owner)
		}
	}
	return list
}

// straight are the rules for a group that shares its flows and has come to rest. A replacement does without: soon all frames are for the new guest.
func straight(g core.ScaleGroup, nics []virt.NIC, now time.Time) (switches.Rules, error) {
	if g.Replacing || !g.Announced || g.Waits(now) != "" {
		return switches.Rules{}, nil
	}
	heard, err := guest(g, g.Heard, 0, nics)
	if err != nil {
		return switches.Rules{}, err
	}
	of := switches.Group{Slots: g.Slots, Heard: g.Heard, ByClient: heard.ByClient}
	for _, n := range heard.NICs {
		if !n.Divided {
			continue
		}
		var macs []string
		for _, mac := range n.Members {
			macs = append(macs, mac.String())
		}
		of.MACs, of.Own = append(of.MACs, macs), n.Own
	}
	return of.Rules(), nil
}

// awaitSwitches keeps a member from being shut down while a switch may send it new flows.
func (c *care) awaitSwitches(ctx context.Context, x *member) error {
	one := c.one()
	if one.Phase != core.MemberStopping {
		x.stopping = time.Time{}
		return nil
	}
	if x.stopping.IsZero() {
		x.stopping = time.Now()
	}
	if time.Since(x.stopping) > switches.Lifetime {
		return nil
	}
	r, err := c.node.Switches.Rules(ctx, inSwitches(c.g))
	if slices.ContainsFunc(r.Rules, func(r switches.Rule) bool { return slices.Contains(one.MACs, r.Member) }) {
		err = errors.New("a switch still sends it new flows")
	}
	if err != nil {
		return fmt.Errorf("%s will be shut down within a minute: %w", one.Domain, err)
	}
	return nil
}

// forgetGroup takes the rules of a group that has ended from the switches.
func (m *Members) forgetGroup(ctx context.Context, x *member) {
	if x.handover.has == nil || len(x.handover.has.Rules) == 0 {
		return
	}
	if err := m.node.Switches.Replace(ctx, x.inSwitches, switches.Rules{}); err != nil {
		m.node.Log.Warn("could not remove a scale group's rules from a switch; they expire within a minute", "group", x.group, "err", err)
	}
}

// Inform has this host hear of the flows of a group's other members, so that a switch can send a member that runs here its new ones. The host
// goes by this version of the group then.
func (m *Members) Inform(ctx context.Context, name string, version uint64) error {
	c, err := m.await(ctx, name, version)
	if err == nil {
		c.info.NICs, err = m.nics(ctx, name)
	}
	if err == nil {
		err = c.apply(ctx)
	}
	if err == nil {
		err = c.hear(ctx)
	}
	if err != nil {
		return err
	}
	owner := split(c.g, c.number, runs).Owner
	return c.change(func(is steer.Split) steer.Split {
		is.Informed = is.Owner == owner
		return is
	})
}

// await finds the group of a member that runs here, in a version that this host may hear of in a moment.
func (m *Members) await(ctx context.Context, name string, version uint64) (*care, error) {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	for {
		s := m.node.Cluster.State()
		for _, g := range s.ScaleGroups {
			number := slices.IndexFunc(g.Members, func(one core.ScaleMember) bool { return one.Domain == name && s.MemberNode(one) == m.node.Name })
			if number >= 0 && g.Version == version {
				return &care{Members: m, s: s, g: g, number: number, role: runs}, nil
			}
		}
		if wait.Sleep(ctx, 10*time.Millisecond) != nil {
			return nil, fmt.Errorf("%s is not a member on %s in version %d of its group", name, m.node.Name, version)
		}
	}
}

// serves says that a member has flows, or gets new ones.
func serves(g core.ScaleGroup, i int) bool {
	return g.Members[i].Draining || slices.Contains(g.Slots, i)
}

// hear has the tables of a member know the flows of the others that run.
func (c *care) hear(ctx context.Context) error {
	err := tables(c.info.NICs, func(t *steer.Tables) error {
		for i, one := range c.g.Members {
			if i == c.number || one.Phase != core.MemberRuns || !serves(c.g, i) {
				continue
			}
			flows, err := c.at(one).Flows(ctx, one.Domain)
			if err != nil {
				return err
			}
			// The ports of one that has ended may be in use again here.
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

// learn is hear for a member that is about to be heard: the next packets of all flows come to it. A host that does not answer does not keep it from that.
func (c *care) learn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	if err := c.hear(ctx); err != nil {
		c.node.Log.Warn("datagrams of old flows may reach the wrong member of a scale group", "group", c.g.Name, "domain", c.one().Domain, "err", err)
	}
}

// forget has the tables of a member forget those that serve nothing any more. Else what was silent for long would still go there.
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
