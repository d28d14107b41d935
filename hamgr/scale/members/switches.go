package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/switches"
)

// Without help from switches, all new flows reach the host of the visible member, the one that answers ARP for the
// group, and are forwarded from there. This file installs switch rules that send them directly to the hidden members.
// Flows are hashed into slots, each of which has an owner.

// reconcileWithSwitches calls reconcile. If switches are configured, it also keeps their rules in step with the taps.
func (c *reconciler) reconcileWithSwitches(ctx context.Context, x *member) error {
	reconcile := func(ctx context.Context) error { return c.reconcile(ctx, x) }
	if len(c.node.Switches) == 0 || c.role != active {
		return reconcile(ctx)
	}
	if c.g.Heard != c.number {
		x.handover = handover{}
		if err := c.awaitSwitches(ctx, x); err != nil {
			return err
		}
		return reconcile(ctx)
	}

	info, err := c.guests.Inspect(ctx, c.self().Domain)
	if err != nil || !info.Running() {
		return reconcile(ctx)
	}
	c.info = info
	want, err := switchRules(c.g, info.NICs, time.Now())
	if err != nil {
		return errors.Join(reconcile(ctx), err)
	}

	x.switchGroup = switchGroupName(c.g)
	return x.handover.step(ctx, time.Now(), handoverEnv{
		switches: c.node.Switches, group: x.switchGroup, heard: c.number, others: hiddenOwners(c.g),
		follow: reconcile, inform: c.inform,
	}, want)
}

// awaitSwitches returns an error while a switch may still send new flows to a member that is about to be shut down.
func (c *reconciler) awaitSwitches(ctx context.Context, x *member) error {
	one := c.self()
	if one.Phase != core.MemberStopping {
		x.stopping = time.Time{}
		return nil
	}
	x.stopping = cmp.Or(x.stopping, time.Now())
	if time.Since(x.stopping) > switches.Lifetime {
		return nil
	}
	r, err := c.node.Switches.Rules(ctx, switchGroupName(c.g))
	if slices.ContainsFunc(r.Rules, func(r switches.Rule) bool { return slices.Contains(one.MACs, r.Member) }) {
		err = errors.New("a switch still sends it new flows")
	}
	if err != nil {
		return fmt.Errorf("%s will be shut down within a minute: %w", one.Domain, err)
	}
	return nil
}

// forgetGroup removes the rules of a deleted group from the switches.
func (m *Members) forgetGroup(ctx context.Context, x *member) {
	if x.handover.installed == nil || len(x.handover.installed.Rules) == 0 {
		return
	}
	if err := m.node.Switches.Replace(ctx, x.switchGroup, switches.Rules{}); err != nil {
		m.node.Log.Warn("could not remove a scale group's rules from a switch; they expire within a minute",
			"group", x.group, "err", err)
	}
}
