package members

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/switches"
)

// switchGroupName returns a name for the group that is unique even if several clusters share a switch.
func switchGroupName(g core.ScaleGroup) string { return g.Name + " of " + g.Members[0].UUID }

func hiddenOwners(g core.ScaleGroup) (list []int) {
	for _, owner := range g.Slots {
		if owner != g.Heard && !slices.Contains(list, owner) {
			list = append(list, owner)
		}
	}
	return list
}

// switchRules returns the rules for a group, or none while a change is pending. A replacement needs no rules, because
// all frames will soon be addressed to the new guest.
func switchRules(g core.ScaleGroup, nics []virt.NIC, now time.Time) (switches.Rules, error) {
	if g.Replacing || !g.Announced || g.Waits(now) != "" {
		return switches.Rules{}, nil
	}
	heard, err := steerGuest(g, g.Heard, 0, nics)
	if err != nil {
		return switches.Rules{}, err
	}
	of := switches.Group{Slots: g.Slots, Heard: g.Heard, ByClient: heard.ByClient}
	for _, n := range heard.NICs {
		if !n.Divided {
			continue
		}
		var macs []string
		for _, mac := range n.Members {
			macs = append(macs, mac.String())
		}
		of.MACs, of.Own = append(of.MACs, macs), n.Own
	}
	return of.Rules(), nil
}
