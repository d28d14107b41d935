package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// settle waits until all guests are protected on the expected hosts.
func (c *cluster) settle(ctx context.Context) error {
	return c.eventually(ctx, func() error {
		_, err := c.checkPlacement(ctx)
		return err
	})
}

// settleWithoutHost is settle for the time in which a host is down or drained. With two hosts, the guests have no
// replica then.
func (c *cluster) settleWithoutHost(ctx context.Context) error {
	c.alone = c.pair
	defer func() { c.alone = false }()
	return c.settle(ctx)
}

// checkPlacement compares each guest's hosts and mode with the model, and fills in what the model has left open.
func (c *cluster) checkPlacement(ctx context.Context) (apiv1.Status, error) {
	status, err := query[apiv1.Status](ctx, c, c.anyHost(), "status")
	if err != nil || status.Stale != nil {
		return status, cmp.Or(err, errors.New("the status is stale"))
	}
	want := core.Protected
	if c.alone {
		want = core.Solo
	}
	for _, g := range c.guests {
		p, err := status.Guest(g.name)
		switch {
		case err != nil:
			return status, err
		case p.Phase != want || p.Moving || p.Mode != cmp.Or(g.mode, p.Mode):
			return status, fmt.Errorf("%s is %s in %s mode: %s", g.name, p.Phase, p.Mode, p.Reason)
		case p.Primary != cmp.Or(g.host, p.Primary):
			return status, fmt.Errorf("%s runs on %s, want %s", g.name, p.Primary, g.host)
		case p.Backup != cmp.Or(g.nextBackup, p.Backup):
			return status, fmt.Errorf("%s has its replica on %s, but hamgr has predicted %s",
				g.name, p.Backup, g.nextBackup)
		}
		g.host, g.backup, g.mode, g.nextBackup = p.Primary, p.Backup, p.Mode, ""
		g.data.runsOn(g.host)
	}
	return status, nil
}

func (c *cluster) placement() string {
	var list []string
	for _, g := range c.guests {
		list = append(list, fmt.Sprintf("%s %s -> %s (%s)", g.name, g.host, g.backup, g.mode))
	}
	return strings.Join(list, ", ")
}
