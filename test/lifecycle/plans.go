package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// expectPlans records the leader's predictions in the model. The checks after the step then compare them with the
// hosts, and with the guests' boots.
func (c *cluster) expectPlans(plans []core.GuestPlan) error {
	c.log.Printf("the plan is %+v", plans)
	for _, plan := range plans {
		for _, g := range c.guests {
			switch {
			case g.name != plan.Domain:
			case plan.Stays != "" || plan.To != g.host || plan.Reboot != "" ||
				(plan.NoReplica != "") != (c.pair && plan.Backup == ""):
				return fmt.Errorf("got the plan %+v, want a live move to %s", plan, g.host)
			default:
				g.nextBackup = plan.Backup
			}
		}
	}
	return nil
}

// planDrain checks and records the dry run of a drain.
func (c *cluster) planDrain(ctx context.Context, host string) error {
	result, err := query[struct {
		Guests, Replicas []string
		Plan             []core.GuestPlan
	}](ctx, c, host, "drain --dry-run", host)
	if err == nil && len(result.Plan) != len(result.Guests)+len(result.Replicas) {
		return fmt.Errorf("the dry run lacks a plan for some guests: %+v", result)
	}
	return cmp.Or(err, c.expectPlans(result.Plan))
}

func (c *cluster) planMove(ctx context.Context, g *guest) error {
	plans, err := query[[]core.GuestPlan](ctx, c, c.anyHost(), "move --dry-run", g.name, g.host)
	if err == nil && len(plans) != 1 {
		return fmt.Errorf("got the plans %+v, want one", plans)
	}
	return cmp.Or(err, c.expectPlans(plans))
}

// predictNeighbours is predict for all guests but g, and for a host that returns before they have new replicas.
func (c *cluster) predictNeighbours(ctx context.Context, g *guest, host string) (err error) {
	for _, neighbour := range c.guests {
		if neighbour != g {
			err = errors.Join(err, c.predict(ctx, neighbour, host))
			neighbour.nextBackup = ""
		}
	}
	return err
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
		want = "reboots on " + g.backup
		err = g.expectBoot()
	case g.mode == core.Checkpoint:
		want = "continues on " + g.backup + " from its last checkpoint"
		g.mayLose = 1
		err = g.disconnect()
	default:
		want = "continues on " + g.backup + " with no data loss"
	}
	i := slices.IndexFunc(explained.IfDead, func(d core.Death) bool { return d.Node == host })
	if i < 0 || !strings.HasPrefix(explained.IfDead[i].Outcome, want) {
		return fmt.Errorf("hamgr explain predicts %+v, want %q for %s", explained.IfDead, want, host)
	}
	g.nextBackup = explained.IfDead[i].Backup
	if host == g.host {
		g.host = g.backup
	}
	return err
}
