package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/internal/wait"
)

// Without help from switches, all new flows reach the host of the visible member, the one that answers ARP for the
// group, and are forwarded from there. This file installs switch rules that send them directly to the hidden members,
// and copies flow tables between hosts so that this is safe. Flows are hashed into slots, each of which has an owner.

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

// switchGroupName returns a name for the group that is unique even if several clusters share a switch.
func switchGroupName(g core.ScaleGroup) string { return g.Name + " of " + g.Members[0].UUID }

func hiddenOwners(g core.ScaleGroup) (list []int) {
	for _, owner := range g.Slots {
		if owner != g.Heard && !slices.Contains(list, owner) {
			list = append(list, owner)
		}
	}
	return list
}

// switchRules returns the rules for a group, or none while a change is pending. A replacement needs no rules, because
// all frames will soon be addressed to the new guest.
func switchRules(g core.ScaleGroup, nics []virt.NIC, now time.Time) (switches.Rules, error) {
	if g.Replacing || !g.Announced || g.Waits(now) != "" {
		return switches.Rules{}, nil
	}
	heard, err := steerGuest(g, g.Heard, 0, nics)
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

// Inform applies the given version of a group to a member on this host, and imports the other members' flows. After
// that, a switch may send new flows directly to the member.
func (m *Members) Inform(ctx context.Context, name string, version uint64) error {
	c, err := m.await(ctx, name, version)
	if err == nil {
		c.info.NICs, err = m.nics(ctx, name)
	}
	if err == nil {
		err = c.apply(ctx)
	}
	if err == nil {
		err = c.importFlows(ctx)
	}
	if err != nil {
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

// handover programs the switches to send new flows directly to the members that own their slots. It runs on the host of
// the visible member, which would otherwise receive all flows and forward them.
//
// Switches and taps briefly disagree whenever slots move, and no member may mistake another's flow for a new one. The
// steps therefore have a fixed order:
//
//  1. The group's rules are removed from the switches.
//  2. This host imports the flows that the switches have sent to other members.
//  3. This host's taps get the new slots.
//  4. The other members' hosts import the flows of all members.
//  5. The new rules are installed in the switches.
//
// An unreachable switch blocks nothing. The taps forward what it misdirects, and its rules expire.
type handover struct {
	installed   *switches.Rules // the rules in the switches; nil if unknown
	lastRequest time.Time       // when the switches were last contacted
	err         error           // why that attempt failed
	informed    bool            // this host has imported the others' flows since the rules were removed
}

// handoverEnv holds the inputs and actions of a handover.
type handoverEnv struct {
	switches switches.Switch
	group    string                                      // the group's name in the switches
	heard    int                                         // the visible member, which is on this host
	others   []int                                       // the members that the rules send flows to
	inform   func(ctx context.Context, member int) error // makes a member's host import the others' flows
	follow   func(ctx context.Context) error             // applies the cluster state to this host's taps
}

const (
	// switchCacheDelay is how long a removed rule can still direct packets. Open vSwitch revalidates its cache twice a
	// second.
	switchCacheDelay = 500 * time.Millisecond
	renewEvery       = switches.Lifetime / 3
	retryEvery       = 10 * time.Second
)

// step takes the next steps towards installing the rules want. It is called about once a second.
func (h *handover) step(ctx context.Context, now time.Time, a handoverEnv, want switches.Rules) error {
	passed := now.Sub(h.lastRequest)
	mayAsk := h.err == nil || passed >= retryEvery
	unknown := h.installed == nil
	outdated := !unknown && len(h.installed.Rules) > 0 && !reflect.DeepEqual(*h.installed, want)
	if unknown && mayAsk || outdated {
		h.informed = false
		h.replace(ctx, now, a, switches.Rules{})
		if h.err == nil {
			return nil
		}
	}
	if h.installed != nil && !h.informed && passed < switchCacheDelay {
		return nil
	}
	var missed error
	if !h.informed {
		missed = a.inform(ctx, a.heard)
		h.informed = missed == nil && h.installed != nil // unknown rules may still divert new flows
	}
	if err := a.follow(ctx); err != nil {
		return err
	}
	switch {
	case h.installed == nil: // the removal is retried later
	case len(want.Rules) == 0:
		h.err = nil
	case len(h.installed.Rules) == 0 && mayAsk || passed >= renewEvery:
		h.install(ctx, now, a, want)
	}
	if err := errors.Join(h.err, missed); err != nil {
		return fmt.Errorf("new flows may take an indirect path: %w", err)
	}
	return nil
}

// install installs or renews the rules, once the hosts of all their members know the other members' flows.
func (h *handover) install(ctx context.Context, now time.Time, a handoverEnv, want switches.Rules) {
	h.lastRequest = now
	if len(h.installed.Rules) == 0 {
		h.err = a.switches.Check(ctx, want)
		if h.err != nil {
			return
		}
	}
	for _, member := range a.others {
		h.err = a.inform(ctx, member)
		if h.err != nil {
			return
		}
	}
	h.replace(ctx, now, a, want)
}

func (h *handover) replace(ctx context.Context, now time.Time, a handoverEnv, r switches.Rules) {
	h.lastRequest, h.installed, h.err = now, &r, a.switches.Replace(ctx, a.group, r)
	if h.err != nil {
		h.installed = nil
	}
}
