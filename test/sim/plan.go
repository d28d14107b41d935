package sim

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// predict records the leader's plan for a drain or a move, if the schedule has no other fault.
func (w *World) predict(c core.Command) {
	if !w.schedule.Planned || w.schedule.Consent || len(w.schedule.Faults) > 1 {
		return
	}
	s := w.ledger.newest().s
	planner := core.NewPlanner(s, core.View{
		Alive: s.Hosts(), Dead: func(string) (bool, string) { return false, "" },
		HostSilence: func(string) time.Duration { return 0 },
	})
	planner.CopiedInFull = map[string]bool{} // The simulated hosts keep no disks after a move.
	for name := range s.Protections {
		planner.CopiedInFull[name] = true
	}
	switch c.Kind {
	case core.Drain:
		w.plans = planner.Drain(*c.Node)
	case core.Move, core.Seed:
		w.plans = []core.GuestPlan{planner.Move(c.Domain, cmp.Or(c.Backup, s.Protections[c.Domain].Backup), false)}
	}
}

// checkEndedPlans reports whether the planned work has ended. If so, it records each guest that is not on its planned
// hosts as harmed.
func (w *World) checkEndedPlans() bool {
	s := w.ledger.newest().s
	for _, plan := range w.plans {
		p := s.Protections[plan.Domain]
		settled := p.Phase == core.Protected && !p.Moving && p.Destination == "" && !w.drains(p)
		soloAsPlanned := p.Phase == core.Solo && plan.NoReplica != ""
		if !settled && !soloAsPlanned {
			return false
		}
	}
	for _, plan := range w.plans {
		if plan.Stays != "" {
			plan.To = plan.From
		}
		if p := s.Protections[plan.Domain]; p.Primary != plan.To || p.Backup != plan.Backup {
			w.harmed("harm", "%s runs on %s with its replica on %q, but the plan was %+v", p.Domain, p.Primary,
				p.Backup, plan)
		}
		w.stats.Plans++
	}
	w.plans = nil
	return true
}
