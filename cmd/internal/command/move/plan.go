package move

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file requests the leader's plan for a drain, a move or a balance.

// askForPlan returns the leader's plan. After any error, the effects of the work are unknown, but it is still possible.
func (a *app) askForPlan(ctx context.Context, w apiv1.Work) ([]core.GuestPlan, error) {
	plans, err := a.Client().Plan(ctx, w)
	if err != nil {
		cause := apiv1.AsError(err)
		return nil, apiv1.Failure(cause.Code, cause.Advice, "cannot predict the effects: %s", cause.Message)
	}
	a.markLostReplicas(ctx, plans)
	return plans, nil
}

// markLostReplicas sets NoReplica for each stopped guest whose disks would have only one copy after its move. The leader
// sets it only for running guests. If the status is unknown, a guest counts as having disks.
func (a *app) markLostReplicas(ctx context.Context, plans []core.GuestPlan) {
	status := sync.OnceValues(func() (apiv1.Status, error) { return a.Status(ctx) })
	for i, p := range plans {
		if !p.Off || p.To == p.From || p.Backup != "" || p.Stays != "" {
			continue
		}
		s, _ := status() // After an error, it has no guests.
		if guest, err := s.Guest(p.Domain); err != nil || guest.Disks {
			plans[i].NoReplica = "no other host can take its replica"
		}
	}
}

// addNoSeedFlag adds --no-seed to a command that moves replicas.
func addNoSeedFlag(c *cobra.Command, noSeed *bool) {
	c.Flags().BoolVar(noSeed, "no-seed", false,
		"give up the replica before copying the disks; a guest is unprotected during that copy")
}

// describePlan returns a sentence about a guest's plan.
func describePlan(p core.GuestPlan) string {
	if p.Stays != "" && p.Reboot != "" {
		return fmt.Sprintf("%s stays on %s: %s; once it can leave, it will be rebooted (%s)", p.Domain, p.From,
			p.Stays, p.Reboot)
	}
	if p.Stays != "" {
		return p.Domain + " stays on " + p.From + ": " + p.Stays
	}

	text := p.Domain + " will move to " + p.To
	if p.Reboot != "" {
		text = fmt.Sprintf("%s will be rebooted on %s (%s)", p.Domain, p.To, p.Reboot)
	} else if p.To == p.From {
		text = p.Domain + " will stay on " + p.From
	}

	if p.Off && p.Backup == "" {
		return text + " without being started, and have no up-to-date replica"
	}
	if p.Off && p.To != p.From {
		return text + " without being started, and have only one up-to-date copy until its replica on " + p.Backup +
			" is complete"
	}
	if p.Off {
		return text + " without being started, with its replica on " + p.Backup
	}
	if p.NoReplica != "" {
		return text + ", and then run without a replica: " + p.NoReplica
	}
	text += ", and get a replica on " + p.Backup
	if p.ExposedSeconds > 0 {
		bound := "about"
		if p.ExposureAtLeast {
			bound = "at least"
		}
		text += "; "
		if p.CopyBytes > 0 {
			text += fmt.Sprintf("hamgr copies %d MiB, and ", p.CopyBytes>>20)
		}
		text += fmt.Sprintf("it runs without a replica for %s %s", bound,
			apiv1.Roughly(time.Duration(p.ExposedSeconds)*time.Second))
	}

	return text
}

func showPlans(w io.Writer, plans []core.GuestPlan) {
	for _, p := range plans {
		fmt.Fprintln(w, command.SingleLine(command.LocalizeTimes(describePlan(p))))
		for _, rule := range p.Breaks {
			fmt.Fprintln(w, command.SingleLine("warning: "+p.Domain+": "+rule.Effect))
		}
	}
}
