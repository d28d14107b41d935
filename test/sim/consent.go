package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file checks that planned work stays within the operator's consent, and that a drain moves every guest that it
// may move, even while others keep failing. Its guests in restart mode can only move by a reboot.

const (
	// stuckFor is how long an attempt to move a stuck guest takes. It outlasts the leader's backoff, so that two such
	// guests could take turns for ever.
	stuckFor = 6 * time.Second
)

// Unaccepted is the check that planned work does no harm beyond its consent.
const Unaccepted = "unaccepted"

// withConsent adds the operator's consent to a request for planned work.
func (w *World) withConsent(c core.Command) core.Command {
	if !w.schedule.Consent || !slices.Contains([]core.Kind{core.Drain, core.Move, core.Seed}, c.Kind) {
		return c
	}
	c.Consent = &core.Consent{Guests: map[string]core.Harm{}}
	for i, g := range w.schedule.VMs {
		c.Consent.Guests[domains[i]] = g.Accepts
	}
	return c
}

// checkConsent checks the commands with which a drain takes a guest's replica away.
func (w *World) checkConsent(g *vm, was *core.Protection, o *order) {
	takesReplica := o.Kind == core.Move || o.Kind == core.GoSolo
	if takesReplica && was.Phase == core.Protected && strings.HasSuffix(o.Cause, "is drained") {
		w.checkHarm(g.id, core.Harm{Sync: true, NoReplica: was.Pinned != ""}) // A pinned guest has no third host.
	}
}

func (w *World) checkHarm(vm int, harm core.Harm) {
	if accepted := w.schedule.VMs[vm].Accepts; w.schedule.Consent && harm.Beyond(accepted) != (core.Harm{}) {
		w.harmed(Unaccepted, "%s suffers %+v, but the operator has accepted %+v", domains[vm], harm, accepted)
	}
}
