package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file renders the leader's plan for a drain, a move or a balance. The commands predict nothing themselves.

func addNoSeedFlag(c *cobra.Command, noSeed *bool) {
	c.Flags().BoolVar(noSeed, "no-seed", false,
		"give up the replica before copying the disks; a guest is unprotected during that copy")
}

// askForPlan returns nil, after a warning, if the leader cannot make a plan. The work itself is still possible then.
func (a *App) askForPlan(ctx context.Context, w apiv1.Work) []core.GuestPlan {
	plans, err := a.Client().Plan(ctx, w)
	if exitCode(err) == exitNotFound {
		a.warnf("the leader is too old to predict the effects")
	} else if err != nil {
		a.warnf("cannot predict the effects: %v", err)
	}
	return plans
}

// describePlan returns a sentence about a guest's plan.
func describePlan(p core.GuestPlan) string {
	if p.Stays != "" {
		return p.Domain + " stays on " + p.From + ": " + p.Stays
	}
	text := p.Domain + " will move to " + p.To
	if p.Reboot != "" {
		text = fmt.Sprintf("%s will be rebooted on %s (%s)", p.Domain, p.To, p.Reboot)
	} else if p.To == p.From {
		text = p.Domain + " will stay on " + p.From
	}
	if p.NoReplica != "" {
		return text + ", and then run without a replica: " + p.NoReplica
	}
	text += ", and get a replica on " + p.Backup
	if p.ExposedSeconds > 0 {
		text += fmt.Sprintf("; hamgr copies %d MiB, and it runs without a replica for about %s",
			p.CopyBytes>>20, apiv1.Roughly(time.Duration(p.ExposedSeconds)*time.Second))
	}
	return text
}

func showPlans(w io.Writer, plans []core.GuestPlan) {
	for _, p := range plans {
		fmt.Fprintln(w, singleLine(localizeTimes(describePlan(p))))
	}
}

// confirmPlans asks on a terminal before a guest is rebooted or left without a replica. Otherwise it asks the given
// question, unless that is empty.
func confirmPlans(cmd *cobra.Command, plans []core.GuestPlan, question string) error {
	var risks []string
	for _, p := range plans {
		if p.Reboot != "" {
			risks = append(risks, p.Domain+" will be rebooted.")
		}
		if p.NoReplica != "" && p.Stays == "" {
			risks = append(risks, p.Domain+" will have no replica.")
		}
	}
	if question = cmp.Or(strings.Join(risks, " "), question); question == "" {
		return nil
	}
	return Confirm(cmd, "%s", question)
}
