package sim

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Stats counts what happened in one run, or in all of a search.
type Stats struct {
	Schedules int64               `json:"schedules"`
	Events    int64               `json:"events"`
	Simulated time.Duration       `json:"simulated_ns"`
	Faults    map[FaultKind]int64 `json:"faults"` // that met what they were to happen to
	Moves     int64               `json:"moves"`  // planned failovers that were carried out
	Failovers int64               `json:"failovers"`
	GivenBack int64               `json:"given_back"` // guests that could not be restored, and went on where they had been
	Outages   int64               `json:"outages"`    // after which a bare majority of the managers had a leader
	RackCuts  int64               `json:"rack_cuts"`  // that met their step of a failover
	Reboots   int64               `json:"reboots"`    // of guests that were compared with a twin
	Solos     int64               `json:"solos"`
	Plans     int64               `json:"plans"` // predictions for a guest that were compared with the outcome
	Seeds     int64               `json:"seeds"` // of disks, that became ready
	Held      int64               `json:"held"`  // moves that were refused because they needed a reboot
	Lost      int64               `json:"lost"`  // guests whose every copy died
	// Forsaken are those of them whose former primary still had a copy: the cluster had given
	// the guest to a backup that lost its replica at the same time.
	Forsaken  int64 `json:"forsaken"`
	Rollbacks int64 `json:"rollbacks"` // in checkpoint mode: something seen was undone
	Late      int64 `json:"late"`      // committed output of a former primary that came after the takeover
	// Slowest is the longest time that passed from the last fault until all was well.
	Slowest    time.Duration `json:"slowest_ns"`
	Violations int64         `json:"violations"`
	Unserved   int64         `json:"unserved"`

	// These count runs: those in which a host that was shutting down lost its vote, those in which its daemon ended
	// halfway through that, and those in which all hosts were off after clean shutdowns.
	Handovers     int64 `json:"handovers"`
	Interrupted   int64 `json:"interrupted_handovers"`
	SiteShutdowns int64 `json:"site_shutdowns"`

	Hangs    int64               `json:"hangs"`    // that met their step
	Commands map[core.Kind]int64 `json:"commands"` // that were applied
	// Reached counts the situations below, and the limits that were checked, in each mode.
	Reached map[string]int64 `json:"reached"`
}

// These are the situations that the random schedules must reach in each mode.
const (
	slowMove         = "a move to a slow disk"
	slowFailover     = "a failover to a slow disk"
	slowResume       = "a slow resume"
	withoutLibvirt   = "a new primary without libvirt"
	announcedRestart = "an announced restart"
	outlasted        = "a recovery during a fault that lasts"
)

func inMode(situation string, mode core.Mode) string {
	return situation + " in " + string(mode) + " mode"
}

// reach counts a situation of a protected guest.
func (g *vm) reach(situation string) {
	if p := g.agreed(); p != nil {
		g.w.stats.Reached[inMode(situation, p.Mode)]++
	}
}

// countSituations follows each command that has changed a guest.
func (g *vm) countSituations(was, is *core.Protection, o *order) {
	if was == nil || is == nil {
		return
	}
	_, slow := g.w.hosts[hostOf(cmp.Or(is.Backup, is.Primary))].suffers(SlowFlush)
	switch {
	case o.Kind == core.Move && slow && is.Disks:
		g.reach(slowMove)
	case o.Kind == core.FailOver && !o.Planned && slow && is.Disks:
		g.reach(slowFailover)
	case o.Kind == core.FailOver && !g.w.hosts[hostOf(is.Primary)].hasLibvirt():
		g.reach(withoutLibvirt)
	case o.Kind == core.GoSolo && g.w.ledger.newest().s.PausesForRestart(*was):
		g.reach(announcedRestart)
	}
}

func (s *Stats) add(o Stats) {
	s.Schedules += o.Schedules
	s.Events += o.Events
	s.Simulated += o.Simulated
	for k, n := range o.Faults {
		s.Faults[k] += n
	}
	if s.Commands == nil {
		s.Commands, s.Reached = map[core.Kind]int64{}, map[string]int64{}
	}
	for situation, n := range o.Reached {
		s.Reached[situation] += n
	}
	for k, n := range o.Commands {
		s.Commands[k] += n
	}
	s.Hangs += o.Hangs
	s.Handovers += o.Handovers
	s.Interrupted += o.Interrupted
	s.SiteShutdowns += o.SiteShutdowns
	s.Moves += o.Moves
	s.Failovers += o.Failovers
	s.GivenBack += o.GivenBack
	s.Outages += o.Outages
	s.RackCuts += o.RackCuts
	s.Reboots += o.Reboots
	s.Solos += o.Solos
	s.Seeds += o.Seeds
	s.Plans += o.Plans
	s.Held += o.Held
	s.Lost += o.Lost
	s.Forsaken += o.Forsaken
	s.Rollbacks += o.Rollbacks
	s.Late += o.Late
	s.Slowest = max(s.Slowest, o.Slowest)
	s.Violations += o.Violations
	s.Unserved += o.Unserved
}
