package move

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A request for a drain or a move carries the harm that the user has accepted: what the --allow flags name, and what
// the printed plan has announced, if the user has confirmed that or passed --yes. A guest that would suffer more waits.
// Without a plan, only the flags accept any harm.

// allowance is the harm that the user accepts with flags.
type allowance struct {
	reboot, noReplica []string // the guests
	only              bool     // the plan accepts nothing
	flags             flagStyle
}

// flagStyle says which --allow flags a command has.
type flagStyle int

const (
	noFlags      flagStyle = iota
	flagsOfMove            // they have no value
	flagsOfDrain           // they name a guest
)

func (o *allowance) addFlags(a *app, c *cobra.Command) {
	o.flags = flagsOfDrain
	f := c.Flags()
	f.StringArrayVar(&o.reboot, "allow-reboot", nil, "reboot this `guest` if it cannot be migrated live; repeatable")
	f.StringArrayVar(&o.noReplica, "allow-no-replica", nil,
		"go on even if this `guest` is left without a replica; repeatable")
	f.BoolVar(&o.only, "only-allowed", false,
		"accept only the harm that the --allow flags name, whatever the plan announces")
	for _, name := range []string{"allow-reboot", "allow-no-replica"} {
		_ = c.RegisterFlagCompletionFunc(name,
			func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
				return a.CompleteOneProtected(cmd, nil, prefix)
			}) // It fails only for an unknown flag.
	}
}

func (o allowance) isSet() bool { return o.only || len(o.reboot)+len(o.noReplica) > 0 }

// check refuses unknown guests.
func (o allowance) check(s apiv1.Status) error {
	for _, name := range slices.Concat(o.reboot, o.noReplica) {
		if _, err := s.Guest(name); err != nil {
			return err
		}
	}
	return nil
}

// consent returns what the flags accept.
func (o allowance) consent() core.Consent {
	if len(o.reboot)+len(o.noReplica) == 0 {
		return core.Consent{}
	}
	guests := map[string]core.Harm{}
	for _, name := range o.reboot {
		guests[name] = core.Harm{Reboot: true}
	}
	for _, name := range o.noReplica {
		guests[name] = guests[name].With(core.Harm{NoReplica: true})
	}
	return core.Consent{Guests: guests}
}

// consentTo returns the consent for a request. Every guest may have its replica rebuilt, because no guest can move
// without that.
func (o allowance) consentTo(plans []core.GuestPlan) *core.Consent {
	c := core.Consent{All: core.Harm{Sync: true}}.With(o.consent())
	if !o.only {
		c = c.With(core.ConsentTo(slices.DeleteFunc(slices.Clone(plans), func(p core.GuestPlan) bool {
			return p.Harm() == c.All
		})))
	}
	return &c
}
