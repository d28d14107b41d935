package core

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/shell"
)

// Divergence describes the guest's diverged copies and how to choose one. It is empty if there are none.
func (p Protection) Divergence() string {
	if len(p.Diverged) == 0 {
		return ""
	}
	keep := func(host string) string {
		return fmt.Sprintf("hamgr disks %s --keep %s", shell.Arg(p.Domain), shell.Arg(host))
	}
	if p.divergedRemoved {
		state := "have diverged (split brain)"
		if p.awaitsChoiceOfDisks() {
			state = "are unclean and may be corrupt"
		}
		return fmt.Sprintf("its disks on %s %s, and the host with the other copy has been removed; to continue without "+
			"it, run %s", p.Primary, state, keep(p.Primary))
	}
	if p.Chosen != "" && p.Chosen != p.Primary {
		return fmt.Sprintf("it is switching from the copy on %s to the copy on %s", p.Primary, p.Chosen)
	}
	var choices []string
	for _, host := range append([]string{p.Primary}, p.Diverged...) {
		choices = append(choices, keep(host))
	}
	if p.awaitsChoiceOfDisks() {
		return fmt.Sprintf("its disks on %s are unclean and may be corrupt, because their flush after a failover never "+
			"ended; those on %s lack all writes since that failover; choose one with %s",
			p.Primary, p.Unflushed.Previous, strings.Join(choices, " or "))
	}
	return fmt.Sprintf("its disks have diverged (split brain): the copies on %s and %s may each have writes that the "+
		"other lacks; choose one with %s", p.Primary, strings.Join(p.Diverged, " and "), strings.Join(choices, " or "))
}

// NeedsCopyOn describes a copy on host that the guest does not run from, but whose loss could lose data. It is empty if
// there is none.
func (p Protection) NeedsCopyOn(host string, primaryAlive bool) string {
	standsIn := p.Spare.Node == host || p.Backup == host && p.Phase == Protected
	switch {
	case slices.Contains(p.Diverged, host):
		return "a diverged copy of " + p.Domain + ", with writes that no other host has"
	case standsIn && (!primaryAlive || p.Phase == Lost || p.Spare.NotBooted != ""):
		return "what may be the only usable copy of " + p.Domain
	}
	return ""
}
