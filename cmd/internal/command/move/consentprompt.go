package move

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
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

// confirmHarm asks the questions on a terminal. If there are none, it asks the other one, unless that is empty. Without
// a terminal, a replica that would leave its pool needs --yes, because its data cannot be taken back from the other storage.
func confirmHarm(cmd *cobra.Command, plans []core.GuestPlan, questions []string, otherwise string) error {
	if leaving := leavingPools(plans); len(leaving) > 0 {
		questions = append(questions, "The data of "+strings.Join(leaving, ", ")+" will leave its storage pool.")
		return command.ConfirmOrYes(cmd, "provide that pool on the new backup host, or pass --yes to use its disk_dir",
			"%s", strings.Join(questions, " "))
	}

	question := cmp.Or(strings.Join(questions, " "), otherwise)
	if question == "" {
		return nil
	}
	return command.Confirm(cmd, "%s", question)
}

// leavingPools returns the guests whose new replica would be outside their storage pool.
func leavingPools(plans []core.GuestPlan) (guests []string) {
	for _, p := range plans {
		if slices.ContainsFunc(p.Breaks, func(r core.BrokenRule) bool { return r.Option == core.PoolRule }) {
			guests = append(guests, p.Domain)
		}
	}
	return guests
}
