package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file contains the procedures that concern a host or the whole cluster.

func (c *cluster) protection(ctx context.Context, g *guest) (apiv1.ProtectionStatus, error) {
	status, err := query[apiv1.Status](ctx, c, c.anyHost(), "status")
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return status.Guest(g.name)
}

func (c *cluster) powerOff(ctx context.Context, g *guest, role string) error {
	return c.withoutHost(ctx, c.hostOf(g, role), func() error { return nil })
}

// withoutHost cuts a host's power and calls meanwhile. It boots the host once the guests have recovered in the way that
// hamgr explain has predicted.
func (c *cluster) withoutHost(ctx context.Context, host string, meanwhile func() error) error {
	competing := slices.DeleteFunc(slices.Clone(c.guests), func(g *guest) bool { return g.host != host && g.backup != host })
	err := c.eachGuest(ctx, func(ctx context.Context, g *guest) error { return c.predict(ctx, g, host) })
	if err != nil {
		return err
	}
	// Guests that need a new replica at the same time get their hosts in the order in which they are ready.
	for _, g := range competing {
		if len(competing) > 1 {
			g.nextBackup = ""
		}
	}
	return c.whileOff(ctx, host, meanwhile, func() error { return c.settleWithoutHost(ctx) })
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

// predict updates the model for the failure of a host, and fails if hamgr explain disagrees with it.
func (c *cluster) predict(ctx context.Context, g *guest, host string) error {
	explained, err := query[core.Explanation](ctx, c, c.anyHost(), "explain", g.name)
	if err != nil || explained.Phase == core.Off {
		return err
	}
	want := "not affected"
	switch {
	case host == g.backup:
		want = "keeps running on " + g.host
	case host != g.host:
	case g.mode == core.ModeRestart:
		want, err = "reboots on "+g.backup, g.expectBoot()
	case g.mode == core.Checkpoint:
		want, g.mayLose, err = "continues on "+g.backup+" from its last checkpoint", 1, g.disconnect()
	default:
		want = "continues on " + g.backup + " with no data loss"
	}
	i := slices.IndexFunc(explained.IfDead, func(d core.Death) bool { return d.Node == host })
	if i < 0 || !strings.HasPrefix(explained.IfDead[i].Outcome, want) {
		return fmt.Errorf("hamgr explain predicts %+v, want %q for %s", explained.IfDead, want, host)
	}
	if g.nextBackup = explained.IfDead[i].Backup; host == g.host {
		g.host = g.backup
	}
	return err
}

// evacuate drains a host, and checks that it is empty.
func (c *cluster) evacuate(ctx context.Context, host string) error {
	for _, g := range c.guests {
		if g.host == host {
			g.host = g.backup
		}
	}
	if err := c.planDrain(ctx, host); err != nil {
		return err
	}
	if err := errors.Join(c.sh(ctx, host, "hamgr drain %s", host), c.settleWithoutHost(ctx)); err != nil {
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

// awaitManagers waits until all hosts are up and three of them vote, not counting the excluded one. It returns the
// leader.
func (c *cluster) awaitManagers(ctx context.Context, excluded string) (leader string, err error) {
	err = c.eventually(ctx, func() error {
		status, err := query[apiv1.Status](ctx, c, c.hostsExcept(excluded)[0], "status")
		var alive, managers []string
		for _, n := range status.Nodes {
			if n.State == "alive" && !n.Stale {
				alive = append(alive, n.Name)
			}
			if n.Manager {
				managers = append(managers, n.Name)
			}
		}
		leader = status.Leader
		voting := len(managers) == 3 && slices.Contains(managers, leader) && !slices.Contains(managers, excluded)
		if err == nil && (len(alive) != c.nodeCount() || !voting) {
			return fmt.Errorf("%v are alive, %v are managers, and the leader is %q", alive, managers, leader)
		}
		return err
	})
	return leader, err
}

type invitation struct{ Token string }

// rejoin follows "Remove a host" in docs/maintenance.md.
func (c *cluster) rejoin(ctx context.Context, g *guest, role string) error {
	const forget = "systemctl stop hamgr; cd /var/lib/hamgr; rm -r identity raft node-id*"
	host := c.hostOf(g, role)
	var leader string
	var invited invitation
	return inOrder(
		func() error { return c.evacuate(ctx, host) },
		func() (err error) { leader, err = c.awaitManagers(ctx, host); return err },
		func() error { return c.sh(ctx, leader, "hamgr node remove %s", host) },
		func() error { return c.sh(ctx, host, forget) },
		func() (err error) { invited, err = query[invitation](ctx, c, leader, "token create", host); return err },
		func() error { return c.sh(ctx, host, "hamgr join %s", invited.Token) },
	)
}

// form creates a cluster on one host, and joins the others.
func (c *cluster) form(ctx context.Context, first string) error {
	invited, err := query[invitation](ctx, c, first,
		"cluster init --addr", c.bed.Host(first).IP, "--hosts", fmt.Sprint(len(c.hosts())-1))
	if err != nil {
		return err
	}
	join := func(host string) error { return c.sh(ctx, host, "hamgr join %s", invited.Token) }
	if err := inParallel(c.hostsExcept(first), join); err != nil {
		return err
	}
	if c.pair {
		if invited, err = query[invitation](ctx, c, first, "token create --witness", witness); err != nil {
			return err
		}
		if err := join(witness); err != nil {
			return err
		}
	}
	_, err = c.awaitManagers(ctx, "")
	return err
}

func (c *cluster) saveState(ctx context.Context) error {
	for _, g := range c.guests {
		g.savedMode = g.mode
	}
	return c.sh(ctx, c.anyHost(), "hamgr state save %s", stateFile)
}

// restoreState follows "Restore the cluster state" in docs/maintenance.md.
func (c *cluster) restoreState(ctx context.Context, g *guest, variant string) error {
	if variant == "fresh" {
		if err := c.saveState(ctx); err != nil {
			return err
		}
	}
	for _, g := range c.guests {
		g.mode = g.savedMode
		g.copies.newTimeline()
	}
	return inOrder(
		func() error { return c.onAllHosts(ctx, "systemctl stop hamgr") },
		func() error { return c.onAllHosts(ctx, "rm -r /var/lib/hamgr/raft; systemctl start hamgr") },
		func() error { _, err := c.awaitManagers(ctx, ""); return err },
		func() error { return c.remotely(ctx, g, "hamgr state restore %s", stateFile) },
	)
}

// replaceCA follows "Replacing the CA" in docs/security.md.
func (c *cluster) replaceCA(ctx context.Context, g *guest, role string) error {
	const unprotect = "hamgr status -o yaml > /root/guests.yaml; echo 'guests: {}' | hamgr apply - --prune --yes"
	first := c.hostOf(g, role)
	replicaGone := func(ctx context.Context, g *guest) error {
		g.copies.newTimeline()
		return c.eventually(ctx, func() error { return c.sh(ctx, g.backup, "! virsh list | grep -w %s", g.name) })
	}
	return inOrder(
		func() error { return c.sh(ctx, first, unprotect) },
		func() error { return c.eachGuest(ctx, replicaGone) },
		func() error { return c.onAllHosts(ctx, "systemctl stop hamgr; cd /var/lib/hamgr; rm -r identity raft") },
		func() error { return c.eachGuest(ctx, c.write) },
		func() error { return c.form(ctx, first) },
		func() error { return c.sh(ctx, first, "hamgr apply /root/guests.yaml --yes") },
		func() error { return c.saveState(ctx) },
	)
}
