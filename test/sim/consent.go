package sim

import (
	"maps"
	"math/rand/v2"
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

// drawConsent drains a host or moves a guest with limited consent, and adds one or two faults.
func drawConsent(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x636f6e73))
	s := Schedule{Seed: seed, Planned: true, Consent: true, Hosts: 3 + r.IntN(2), Managers: 3, Latency: 100 * time.Microsecond}
	s.drawVMs(r)
	for i := range s.VMs {
		g := &s.VMs[i]
		g.Accepts = core.Harm{Sync: r.IntN(5) > 0, NoReplica: r.IntN(4) == 0, Reboot: r.IntN(2) == 0}
		if r.IntN(3) == 0 {
			g.Mode = core.ModeRestart
		}
	}

	work := Fault{Kind: AskDrain, At: quiet, For: 4 * time.Second, Target: []Target{Primary, Primary, Backup}[r.IntN(3)]}
	switch r.IntN(10) {
	case 0, 1:
		work = Fault{Kind: AskMove, At: quiet, Target: Target(r.IntN(s.Hosts))}
	case 2: // The two guests whose names come first can never be moved.
		healthy := VM{Pinned: -1, Mode: core.Buffer, Epoch: 200 * time.Millisecond, Accepts: core.Harm{Sync: true, Reboot: true}}
		stuck := healthy
		stuck.Mode, stuck.Stuck = core.ModeRestart, true
		s.VMs, work.Target = []VM{stuck, stuck, healthy}, Primary
	}

	s.Faults, s.Calm = []Fault{work}, quiet+4*time.Second
	for want := 2 + r.IntN(2); len(s.Faults) < want; {
		f := s.drawFault(r, quiet+time.Duration(r.IntN(3500))*time.Millisecond)
		if !slices.Contains([]FaultKind{AskDrain, AskMove, AskEnd, AskBegin}, f.Kind) { // These would need other consent.
			s.Faults = append(s.Faults, f)
		}
	}
	slices.SortStableFunc(s.Faults, func(a, b Fault) int { return int(a.At - b.At) })
	return s
}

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

// attempt is a primary's attempt to move a guest in restart mode.
type attempt struct {
	began  time.Duration
	failed bool
}

// shutsDown reports whether the guest shuts down for a requested move now. It reports an attempt that fails.
func (s *writes) shutsDown(moving bool) bool {
	w, p := s.j.a.p.w, s.j.a.p.raft.state.s.Protections[domains[s.j.vm]]
	if !moving {
		s.attempt = nil
		return false
	}
	if s.attempt == nil {
		s.attempt = &attempt{began: w.now}
	}

	failure := core.Command{Kind: core.MoveFailed, Domain: p.Domain, Generation: s.generation}
	switch {
	case s.attempt.failed || !p.Moving:
		return false
	case !p.MayReboot():
		failure.Cause, failure.NeedsReboot = "it cannot be migrated", true
		w.stats.Held++
	case !w.schedule.VMs[s.j.vm].Stuck:
		w.checkHarm(s.j.vm, core.Harm{Reboot: true})
		return true
	case w.now-s.attempt.began < stuckFor:
		return false
	default:
		failure.Cause = "it did not shut down"
	}
	s.attempt.failed = true
	s.j.Tell(failure)
	return false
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

// mustLeave reports whether the drain of a host may move a guest or its replica, and has yet to do so.
func (w *World) mustLeave(vm int, p core.Protection, host string) bool {
	g, reboots := w.schedule.VMs[vm], p.Primary == host && p.Mode == core.ModeRestart
	needs := core.Harm{Sync: true, NoReplica: p.Pinned != "", Reboot: reboots}
	movable := needs.Beyond(g.Accepts) == core.Harm{} && (!g.Stuck || !reboots)
	runs := p.Phase == core.Protected || p.Pinned == "" && (p.Phase == core.Solo || p.Phase == core.Syncing)
	return movable && runs && (p.Primary == host || p.Backup == host)
}
