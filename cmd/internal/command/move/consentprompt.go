package move

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// questions returns a sentence for each harm of the asked kinds that the plans add to the flags.
func (o allowance) questions(plans []core.GuestPlan, asked core.Harm) (list []string) {
	if o.only {
		return nil
	}
	allowed := o.consent()
	for _, p := range plans {
		harm := p.Harm().Beyond(allowed.For(p.Domain))
		if harm.Reboot && asked.Reboot {
			list = append(list, p.Domain+" will be rebooted.")
		}
		if harm.NoReplica && asked.NoReplica {
			list = append(list, p.Domain+" will have no replica.")
		}
	}
	return list
}

// unknownReboots returns a question for each guest that the cluster might reboot, although no plan has announced that.
func (o allowance) unknownReboots(s apiv1.Status, moves func(core.Protection) bool) (list []string) {
	if s.EnforcesConsent() {
		return nil
	}
	for _, p := range s.Protections {
		if p.Mode == core.ModeRestart && moves(p.Protection) && !slices.Contains(o.reboot, p.Domain) {
			list = append(list, fmt.Sprintf("If live migration is not possible, %s will be rebooted.", p.Domain))
		}
	}
	return list
}

// confirmHarm asks the questions on a terminal. If there are none, it asks the other one, unless that is empty.
func confirmHarm(cmd *cobra.Command, questions []string, otherwise string) error {
	question := cmp.Or(strings.Join(questions, " "), otherwise)
	if question == "" {
		return nil
	}
	return command.Confirm(cmd, "%s", question)
}

// warnAboutLimits says what is unknown about some work, and what the cluster cannot enforce.
func (a *app) warnAboutLimits(s apiv1.Status, noPlan error) {
	if noPlan != nil {
		a.Warnf("%v", noPlan)
	}
	if !s.EnforcesConsent() {
		a.Warnf("until all nodes are upgraded, hamgr may reboot a guest in restart mode, or leave a guest without a " +
			"replica, even if no plan has announced that")
	}
}
