package members

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// care is a look at one member, by one agreed state.
type care struct {
	*Members
	s      core.State
	g      core.ScaleGroup
	number int
	role   role
	info   virt.Info // what libvirt has here under its name
}

func (c *care) one() core.ScaleMember { return c.g.Members[c.number] }

// at is the host of a member.
func (c *care) at(m core.ScaleMember) hosts.Host { return c.node.Host(c.s.Nodes[c.s.MemberNode(m)]) }

// now does what is to be done for the member now.
func (c *care) now(ctx context.Context, x *member) (err error) {
	one := c.one()
	c.info, err = c.guests.Inspect(ctx, one.Domain)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return err
	}
	there := err == nil && c.info.UUID == one.UUID
	if there && c.info.PID != 0 && x.fitted != makeup(c.g) { // there may be programs of another group, or of another hamgr's make
		if err := c.attach(c.info); err != nil {
			return err
		}
		x.fitted = makeup(c.g)
	}
	running := there && c.info.Running()
	p, protected := c.s.Protections[one.Domain]
	switch {
	case c.role == standby && there:
		return c.prepare(ctx)
	case c.role == standby: // not yet, or not any more
		return nil
	case running:
		if err := c.listen(ctx, x); err != nil {
			return err
		}
	case protected && p.UUID == one.UUID: // it is being restored, or its protection ends in a moment
		return nil
	}
	return c.do(ctx, x, dutyOf(c.g, c.number, running))
}

// do carries out a duty.
func (c *care) do(ctx context.Context, x *member, d duty) (err error) {
	if d.stop && time.Since(x.asked) < shutdownEvery {
		return nil
	}
	x.asked = time.Time{}
	switch {
	case d.start:
		return c.start(ctx)
	case d.stop:
		x.asked = time.Now()
		return c.guests.Shutdown(ctx, c.one().Domain)
	case d.learn:
		c.learn(ctx)
	}
	if d.apply {
		err = c.apply(ctx)
	}
	if err == nil && d.answer {
		err = c.answers(ctx)
	}
	if err == nil && d.announce {
		err = c.announce(ctx)
	}
	if err == nil && d.measure {
		var found measured
		found, err = c.measure(x)
		d.tell = reportOf(c.g, c.number, found)
	}
	if err != nil {
		return err
	}
	return c.tell(ctx, d.tell)
}

// start has the guest run, if it does not do that elsewhere: two of it would write to the same disks.
func (c *care) start(ctx context.Context) error {
	one, why := c.one(), ""
	if host := c.runsElsewhere(ctx); host != "" {
		why = fmt.Sprintf("%s is already running on %s, and was not started again", one.Domain, host)
	} else if err := c.guests.StartPrepared(ctx, one.Domain, c.attach); err != nil {
		why = fmt.Sprintf("%s could not be started: %v", one.Domain, err)
	} else {
		return nil // it has yet to boot
	}
	return c.tell(ctx, command(c.g, core.ScaleLost, why, core.ScaleStep{Member: c.number, Phase: core.MemberOff}))
}

// askTimeout bounds the question to each host, which may have to try its QEMU first. A host that is gone cannot keep a guest from being started where it is
// defined.
const askTimeout = 15 * time.Second

// runsElsewhere names another host that runs the member already: somebody may have moved it there with virsh.
func (c *care) runsElsewhere(ctx context.Context) string {
	for name, host := range c.s.Nodes {
		if name == c.node.Name {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		d, err := c.node.Host(host).Domain(ctx, c.one().Domain, 0)
		cancel()
		if err == nil && d.UUID == c.one().UUID && (d.Running || d.State == "paused") { // its disks are in use
			return name
		}
	}
	return ""
}

// tellTimeout bounds how long the managers are told something. It is told again if it still holds.
const tellTimeout = 5 * time.Second

// tell asks the managers once or twice. What they refuse was decided on an old state, and is looked at anew.
func (c *care) tell(ctx context.Context, news core.Command) error {
	if news.Kind == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	news.Time = time.Now()
	if err := c.node.Tell(ctx, news); err != nil && !core.Refused(err) {
		return err
	}
	return nil
}

// attach has the programs at a member's taps.
func (c *care) attach(info virt.Info) error {
	one, err := guest(c.g, c.number, hostNumber(c.node.Name, c.s), info.NICs)
	if err != nil {
		return err
	}
	return steer.Attach(one, split(c.sinceRestored(), c.number, c.role))
}

// apply has the tables say what was agreed on. Programs are missing after a failover, and when the guest was started anew.
//
// A guest that was heard may be hidden since another member was heard with its addresses. Then this host has been cut off, and the guest stays so
// until the managers answer here again.
func (c *care) apply(ctx context.Context) error {
	want, yielded := split(c.sinceRestored(), c.number, c.role), false
	err := c.change(func(is steer.Split) steer.Split {
		want.Informed = informed(is, want)
		if yielded = is.Hidden && !want.Hidden && !is.Asleep && c.g.Announced; yielded && !c.node.Leased(c.s) {
			want.Hidden = true
		}
		return want
	})
	if errors.Is(err, steer.ErrNone) {
		return c.attach(c.info)
	}
	if err == nil && yielded && !want.Hidden {
		return c.announce(ctx)
	}
	return err
}

// change has the tables say something else, unless they do already.
func (c *care) change(to func(is steer.Split) steer.Split) error {
	return tables(c.info.NICs, func(t *steer.Tables) error {
		c.splits.Lock()
		defer c.splits.Unlock()
		is, err := t.Split()
		if err != nil {
			return err
		}
		if want := to(is); want != is {
			return t.Set(want)
		}
		return nil
	})
}

// tables does something with what is at the taps of a guest. The error is steer.ErrNone if that is nothing.
func tables(nics []virt.NIC, do func(*steer.Tables) error) error {
	t, err := steer.Open(node.Taps(nics))
	if err != nil {
		return err
	}
	defer t.Close()
	return do(t)
}

// announce tells the networks of the guest that it has the addresses which it says it has.
func (c *care) announce(ctx context.Context) error {
	has, err := said(c.info.NICs)
	if err != nil {
		return err
	}
	for i, n := range c.info.NICs {
		mac, err := net.ParseMAC(n.MAC)
		if err == nil {
			err = steer.Announce(n.Tap, mac, has[i])
		}
		if err != nil {
			return err
		}
	}
	if err := c.guests.AnnounceItself(ctx, c.one().Domain); err != nil { // it may have addresses that nobody has asked for yet
		c.node.Log.Warn("could not ask a guest to announce itself", "domain", c.one().Domain, "err", err)
	}
	return nil
}
