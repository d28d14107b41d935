package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file contains the procedures that concern one host.

func (c *cluster) powerOff(ctx context.Context, g *guest, role string) error {
	return c.withoutHost(ctx, c.hostOf(g, role), func() error { return nil })
}

// withoutHost cuts a host's power and calls meanwhile. It boots the host once the guests have recovered in the way that
// hamgr explain has predicted.
func (c *cluster) withoutHost(ctx context.Context, host string, meanwhile func() error) error {
	competing := c.guestsUsing(host)
	err := c.eachGuest(ctx, func(ctx context.Context, g *guest) error { return c.predict(ctx, g, host) })
	if err != nil {
		return err
	}
	allowAnyOrder(competing)
	return c.whileOff(ctx, host, meanwhile, func() error { return c.settleWithoutHost(ctx) })
}

// guestsUsing returns the guests that run on a host or have their replica there.
func (c *cluster) guestsUsing(host string) []*guest {
	return slices.DeleteFunc(slices.Clone(c.guests), func(g *guest) bool { return g.host != host && g.backup != host })
}

// allowAnyOrder drops the predicted backup hosts if several guests need a new replica at the same time. They get their
// hosts in the order in which they are ready and the hosts have answered for them.
func allowAnyOrder(competing []*guest) {
	if len(competing) > 1 {
		for _, g := range competing {
			g.nextBackup = ""
		}
	}
}

// whileOff cuts a host's power, makes the calls, and boots the host again.
func (c *cluster) whileOff(ctx context.Context, host string, calls ...func() error) error {
	c.log.Print("powering off ", host)
	h := c.bed.Host(host)
	if _, err := h.PowerOff(); err != nil {
		return err
	}
	err := inOrder(calls...)
	c.log.Print("powering on ", host)
	return errors.Join(err, h.Start(), h.Ready(ctx))
}

// evacuate drains a host, and checks that it is empty.
func (c *cluster) evacuate(ctx context.Context, host string) error {
	competing := c.guestsUsing(host)
	for _, g := range competing {
		if g.host == host {
			g.host = g.backup
		}
	}
	if err := c.planDrain(ctx, host); err != nil {
		return err
	}
	allowAnyOrder(competing)
	if err := errors.Join(c.sh(ctx, host, "hamgr drain %s --yes", host), c.settleWithoutHost(ctx)); err != nil {
		return err
	}
	if slices.ContainsFunc(c.guests, func(g *guest) bool { return g.backup == host }) {
		return fmt.Errorf("the drained host %s still has a replica", host)
	}
	return nil
}

func (c *cluster) drain(ctx context.Context, g *guest, role string) error {
	host := c.hostOf(g, role)
	return errors.Join(c.evacuate(ctx, host), c.sh(ctx, host, "hamgr undrain %s", host))
}

// restart restarts a host's daemon without a drain.
func (c *cluster) restart(ctx context.Context, g *guest, role string) error {
	return c.restartDaemon(ctx, c.hostOf(g, role))
}

// restartDaemon returns when the cluster has given up the replicas of the previous daemon's sessions.
func (c *cluster) restartDaemon(ctx context.Context, host string) error {
	before, err := query[apiv1.Status](ctx, c, host, "status")
	if err := errors.Join(err, c.sh(ctx, host, "systemctl restart hamgr")); err != nil {
		return err
	}
	return c.awaitInterruption(ctx, before, host)
}

// awaitInterruption waits until the cluster has noticed that the guests that were protected on a host no longer are.
func (c *cluster) awaitInterruption(ctx context.Context, before apiv1.Status, host string) error {
	return c.eventually(ctx, func() error {
		now, err := query[apiv1.Status](ctx, c, c.hostsExcept(host)[0], "status")
		for _, old := range before.Protections {
			affected := old.Phase == core.Protected && (old.Primary == host || old.Backup == host)
			if p, _ := now.Guest(old.Domain); affected && p.Generation == old.Generation && p.Phase == old.Phase {
				return fmt.Errorf("%s still counts as protected with %s", old.Domain, host)
			}
		}
		return err
	})
}
