package move

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// questions returns a sentence for each harm that the plans add to the flags, and the flags that would accept them all.
func (o allowance) questions(plans []core.GuestPlan) (list, flags []string) {
	if o.only {
		return nil, nil
	}
	allowed := o.consent()
	for _, p := range plans {
		harm, guest := p.Harm().Beyond(allowed.For(p.Domain)), "="+shell.Quote(p.Domain)
		if o.flags == flagsOfMove {
			guest = ""
		}
		if harm.Reboot {
			list, flags = append(list, p.Domain+" will be rebooted."), append(flags, "--allow-reboot"+guest)
		}
		if harm.NoReplica {
			list, flags = append(list, p.Domain+" will have no replica."), append(flags, "--allow-no-replica"+guest)
		}
	}
	return list, flags
}

// confirm asks about the harm of the plans that the flags do not accept, which needs a terminal or --yes. So does a replica
// that would leave its pool, because its data cannot be taken back from the other storage. The other question, if there is
// one, is asked too, but does not stop a script.
func (o allowance) confirm(cmd *cobra.Command, plans []core.GuestPlan, other string) error {
	questions, flags := o.questions(plans)
	advice := "pass --yes to accept that"
	if o.flags != noFlags {
		advice = "to accept that, pass " + strings.Join(flags, " ") + " or --yes"
	}
	leaving := leavingPools(plans)
	harms := len(questions)+len(leaving) > 0
	if other != "" {
		questions = append(questions, other)
	}
	if len(leaving) > 0 {
		questions = append(questions, "The data of "+strings.Join(leaving, ", ")+" will leave its storage pool.")
		advice = "provide that pool on the new backup host, or pass --yes to use its disk_dir"
	}

	switch text := strings.Join(questions, " "); {
	case harms:
		return command.ConfirmOrYes(cmd, advice, "%s", text)
	case other != "":
		return command.Confirm(cmd, "%s", text)
	}
	return nil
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
