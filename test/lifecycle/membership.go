package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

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
