package members

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// reconciler runs one round of work for one member, based on one version of the cluster state.
type reconciler struct {
	*Members
	s      core.State
	g      core.ScaleGroup
	number int // the member's index in g
	role   role
	info   virt.Info // the local libvirt domain with the member's name
}

func (c *reconciler) self() core.ScaleMember { return c.g.Members[c.number] }

func (c *reconciler) hostOf(m core.ScaleMember) hosts.Host {
	return c.node.Host(c.s.Nodes[c.s.MemberNode(m)])
}

// reconcile inspects the member's guest or standby, and does what the cluster state requires.
func (c *reconciler) reconcile(ctx context.Context, x *member) (err error) {
	one := c.self()
	c.info, err = c.guests.Inspect(ctx, one.Domain)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return err
	}
	there := err == nil && c.info.UUID == one.UUID
	// Existing programs may belong to another group, or to another version of hamgr.
	if there && c.info.PID != 0 && x.attachedFor != groupFingerprint(c.g) {
		if err := c.attach(c.info); err != nil {
			return err
		}
		x.attachedFor = groupFingerprint(c.g)
	}
	running := there && c.info.Running()
	p, protected := c.s.Protections[one.Domain]
	switch {
	case c.role == standby && there:
		return c.prepareStandby(ctx)
	case c.role == standby: // the standby does not exist at the moment
		return nil
	case running:
		if err := c.catchUpAfterRestore(ctx, x); err != nil {
			return err
		}
	case protected && p.UUID == one.UUID: // it is being restored, or its protection is about to end
		return nil
	}
	return c.perform(ctx, x, dutyOf(c.g, c.number, running))
}

// perform takes the steps of a duty in order, and stops at the first one that fails.
func (c *reconciler) perform(ctx context.Context, x *member, d duty) error {
	if d.stop && time.Since(x.shutdownAt) < shutdownInterval {
		return nil
	}
	x.shutdownAt = time.Time{}
	switch {
	case d.start:
		return c.start(ctx)
	case d.stop:
		x.shutdownAt = time.Now()
		return c.guests.Shutdown(ctx, c.self().Domain)
	case d.learn: // An unreachable host must not keep the member from becoming visible.
		if err := c.inform(ctx, c.number); err != nil {
			c.node.Log.Warn("datagrams of old flows may reach the wrong member of a scale group",
				"group", c.g.Name, "domain", c.self().Domain, "err", err)
		}
	}

	if d.apply {
		if err := c.apply(ctx); err != nil {
			return err
		}
	}
	if d.answer {
		if err := c.checkReady(ctx); err != nil {
			return err
		}
	}
	if d.announce {
		if err := c.announce(ctx); err != nil {
			return err
		}
	}
	if d.measure {
		found, err := c.measure(x)
		if err != nil {
			return err
		}
		d.report = reportOf(c.g, c.number, found)
	}
	return c.report(ctx, d.report)
}

// start starts the guest, unless it is running on another host. Two instances would write to the same disks.
func (c *reconciler) start(ctx context.Context) error {
	one, why := c.self(), ""
	if host := c.runsElsewhere(ctx); host != "" {
		why = fmt.Sprintf("%s is already running on %s, and was not started again", one.Domain, host)
	} else if err := c.guests.StartPrepared(ctx, one.Domain, c.attach); err != nil {
		why = fmt.Sprintf("%s could not be started: %v", one.Domain, err)
	} else {
		return nil // a later round reports it once it has booted
	}
	return c.report(ctx, command(c.g, core.ScaleLost, why, core.ScaleStep{Member: c.number, Phase: core.MemberOff}))
}

// askTimeout limits the query to each host, which may first have to test its QEMU. An unreachable host does not keep a
// guest from starting.
const askTimeout = 15 * time.Second

// runsElsewhere returns another host that is running the member, or "". Someone may have migrated it there with virsh.
func (c *reconciler) runsElsewhere(ctx context.Context) string {
	for name, host := range c.s.Nodes {
		if name == c.node.Name {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		d, err := c.node.Host(host).Domain(ctx, c.self().Domain, 0)
		cancel()
		if err == nil && d.UUID == c.self().UUID && (d.Running || d.State == "paused") { // paused holds its disks too
			return name
		}
	}
	return ""
}

// requestTimeout limits a request to the managers or to another host. The next round repeats it if necessary.
const requestTimeout = 5 * time.Second

// report proposes a command, unless it is empty. A rejection is not an error: the command was based on an old state,
// and the next round decides again.
func (c *reconciler) report(ctx context.Context, news core.Command) error {
	if news.Kind == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	news.Time = time.Now()
	if err := c.node.Tell(ctx, news); err != nil && !core.Refused(err) {
		return err
	}
	return nil
}

// announce tells the guest's networks that the addresses which it has claimed now belong to its MACs.
func (c *reconciler) announce(ctx context.Context) error {
	has, err := claimedAddresses(c.info.NICs)
	if err != nil {
		return err
	}
	for i, n := range c.info.NICs {
		mac, err := net.ParseMAC(n.MAC)
		if err != nil {
			return err
		}
		if err := steer.Announce(n.Tap, mac, has[i]); err != nil {
			return err
		}
	}
	// The guest may have addresses that it has not claimed yet, because nobody has asked for them.
	if err := c.guests.AnnounceItself(ctx, c.self().Domain); err != nil {
		c.node.Log.Warn("could not ask a guest to announce itself", "domain", c.self().Domain, "err", err)
	}
	return nil
}
