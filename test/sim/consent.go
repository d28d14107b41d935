package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file checks that planned work stays within the operator's consent, and that a drain moves every guest that it may
// move, even while others keep failing. A simulated guest in restart mode can only move by a reboot.

const (
	consentEvery = 50 // one seed in this many draws a schedule with consent
	// stuckFor is how long an attempt to move a stuck guest takes. It outlasts the leader's backoff, so that two such guests
	// could take turns for ever.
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

// asLeaderSees returns the state on which a leader decides, or what a mutant makes of it.
func (w *World) asLeaderSees(s core.State, now time.Time) core.State {
	switch w.mutant {
	case ConsentIgnored:
		s.Consents = nil
	case FailedMovesForgotten:
		s.Protections = maps.Clone(s.Protections)
		for name, p := range s.Protections {
			if now.Sub(p.MoveFailedAt) > 5*time.Second {
				p.MoveFailedAt = time.Time{}
				s.Protections[name] = p
			}
		}
	}
	return s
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
