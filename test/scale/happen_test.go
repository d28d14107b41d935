package scale

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// happening is a command or a fault.
type happening struct {
	name   string
	weight int
	do     func(*campaign, core.ScaleGroup) error // returns errSkip if it is not applicable now
}

var errSkip = fmt.Errorf("not now")

var happenings = []happening{
	{"replace", 6, func(c *campaign, g core.ScaleGroup) error {
		return c.order(true, c.other(g, g.Heard))
	}},
	{"share", 5, func(c *campaign, g core.ScaleGroup) error {
		serve := c.Perm(len(g.Members))
		return c.order(false, serve[:2+c.IntN(len(serve)-1)]...)
	}},
	{"back to one", 4, func(c *campaign, g core.ScaleGroup) error { return c.order(false, g.Heard) }},
	{"one more", 1, func(c *campaign, _ core.ScaleGroup) error { return c.resize(core.ScaleGrow) }},
	{"one less", 1, func(c *campaign, _ core.ScaleGroup) error { return c.resize(core.ScaleShrink) }},
	{"power-off", 3, (*campaign).somePowerOff},
	{"a guest ends", 2, (*campaign).someEnd},
	{"hamgr is restarted", 1, func(c *campaign, _ core.ScaleGroup) error {
		h := c.hosts[c.IntN(len(c.hosts))]
		if h.dead.Load() {
			return errSkip
		}
		c.say("on %s", h.name)
		h.end()
		c.mu.Lock()
		defer c.mu.Unlock()
		h.begin()
		return nil
	}},
}

// other returns a random member other than the given one.
func (c *campaign) other(g core.ScaleGroup, but int) int {
	return (but + 1 + c.IntN(len(g.Members)-1)) % len(g.Members)
}

func (c *campaign) resize(k core.Kind) error {
	return c.managers.apply(core.Command{Kind: k, Domain: name, Cause: "ordered", Scale: &core.ScaleStep{}})
}

// survives reports whether the group would keep serving without this host, or without this guest.
func (c *campaign) survives(g core.ScaleGroup, host, domain string) bool {
	s := c.managers.State()
	return slices.ContainsFunc(g.Members, func(m core.ScaleMember) bool {
		p := s.Protections[m.Domain]
		return m.Phase == core.MemberRuns && m.Domain != domain &&
			(s.MemberNode(m) != host || p.Phase == core.Protected && p.Backup != host)
	})
}

func (c *campaign) somePowerOff(g core.ScaleGroup) error {
	h := c.hosts[c.IntN(len(c.hosts))]
	if slices.ContainsFunc(c.hosts, func(h *host) bool { return h.dead.Load() }) || !c.survives(g, h.name, "") {
		return errSkip
	}
	c.managers.wait(true) // Otherwise flows could be reassigned after the last update of the backup hosts.
	c.told(h)
	c.say("of %s", h.name)
	c.powerOff(h)
	c.managers.wait(false)
	c.await("the managers notice", func() bool { // The host may boot again immediately.
		for _, p := range c.managers.State().Protections {
			if p.Backup == h.name || p.Primary == h.name && p.Phase != core.Lost {
				return false
			}
		}
		return true
	})
	return nil
}

func (c *campaign) someEnd(g core.ScaleGroup) error {
	m := g.Members[c.IntN(len(g.Members))]
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.guest(m.Domain)
	if one.router == nil || one.protected || !c.survives(g, "", one.name) {
		return errSkip
	}
	c.say("it is %s", one.name)
	one.router.Unplug()
	return c.lose(one)
}

// happen performs random steps. A step may begin before the previous one is complete.
func (c *campaign) happen(steps int) {
	c.Helper()
	all := 0
	for _, h := range happenings {
		all += h.weight
	}
	for done := 0; done < steps; {
		g, ok := c.group()
		if !ok {
			c.pause(time.Second)
			c.create()
			continue
		}
		if !slices.ContainsFunc(g.Members, func(m core.ScaleMember) bool { return m.Phase != core.MemberOff }) {
			c.Fatalf("got the group %+v, want a member that is not off", g)
		}
		one, drawn := 0, c.IntN(all)
		for ; drawn >= happenings[one].weight; one++ {
			drawn -= happenings[one].weight
		}
		c.say("%d: %s", done+1, happenings[one].name)
		if err := happenings[one].do(c, g); errors.Is(err, errSkip) || core.Refused(err) {
			continue
		} else if err != nil {
			c.Fatal(err)
		}
		done++
		c.pause(8 * time.Second)
		for _, h := range c.hosts {
			if h.dead.Load() && c.IntN(2) == 0 {
				c.say("%s is back", h.name)
				c.powerOn(h)
			}
		}
		if c.IntN(5) == 0 || done == steps {
			c.allOn()
			c.rest()
			c.say("at rest")
		}
		if c.Failed() {
			c.FailNow()
		}
	}
}

func (c *campaign) allOn() {
	for _, h := range c.hosts {
		if h.dead.Load() {
			c.say("%s is back", h.name)
			c.powerOn(h)
		}
	}
}

// pause sleeps for a random time up to the given one.
func (c *campaign) pause(most time.Duration) { time.Sleep(time.Duration(c.Int64N(int64(most)))) }
