package sim

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// This file compares each guest with an unprotected twin, which stays on the guest's first host. The twin responds
// whenever that host has power and a network.

// WorseOff is the check that no guest suffers more than its twin.
const WorseOff = "worse-off"

const (
	briefEvery = 25 // one seed in this many uses drawBrief

	shortestBrief, longestBrief = 500 * time.Millisecond, 2 * time.Minute

	// harmLasts is how long a reboot may still follow from harm that has ended: for one report and one shutdown.
	harmLasts = reportDelay + time.Second
)

var briefKinds = []FaultKind{
	BrokenCable, BrokenCable, SlowDisk, DeadDisk, DeadState, BadSector, LostProbes, KillHamgr, CutOff, Deaf,
}

// drawBrief draws a fault that ends by itself: on one host, on all at once, or on each in turn.
func drawBrief(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x7477696e))
	s := Schedule{
		Seed: seed, Brief: true, Parts: true, Hosts: 3 + r.IntN(2), Managers: 3, Latency: 100 * time.Microsecond,
	}
	s.drawBriefSite(r)

	kind := briefKinds[r.IntN(len(briefKinds))]
	s.Detour = slices.Contains(managementFaults, kind) || r.IntN(3) == 0
	s.Second = s.Detour
	length := time.Duration(float64(shortestBrief) * math.Pow(float64(longestBrief/shortestBrief), r.Float64()))
	targets, step := r.Perm(s.Hosts), length+time.Duration(r.Int64N(int64(20*time.Second)))
	switch pattern := r.IntN(3); {
	case pattern == 0 || kind == KillHamgr:
		targets = []int{int([]Target{Primary, Primary, Backup}[r.IntN(3)])}
	case pattern == 1:
		step = time.Duration(r.IntN(300)) * time.Millisecond
	}
	for i, target := range targets {
		at := timedWarmUp + time.Duration(i)*step
		s.Faults = append(s.Faults, Fault{Kind: kind, Target: Target(target), At: at, For: length})
		s.Calm = at + length + harmLasts
	}
	return s
}

// drawBriefSite draws guests on the first two hosts. The third may be a witness, or have no free memory.
func (s *Schedule) drawBriefSite(r *rand.Rand) {
	switch r.IntN(4) {
	case 0:
		s.Hosts, s.Witness = 3, 3
	case 1:
		s.Full = 3
	}
	for range 1 + r.IntN(maxVMs) {
		g := VM{Primary: r.IntN(2), Pinned: -1, Mode: core.Buffer, Epoch: 200 * time.Millisecond}
		if r.IntN(3) > 0 {
			g.Mode = core.ModeRestart
			g.Migration = []time.Duration{0, 0, time.Second, 90 * time.Second}[r.IntN(4)]
		}
		s.VMs = append(s.VMs, g)
	}
}

// silence adds up the times in which a guest gives no response.
type silence struct{ last, sum time.Duration }

func (s *silence) respond(at time.Duration) {
	if gap := at - s.last; gap > availability.Gap {
		s.sum += gap
	}
	s.last = max(s.last, at)
}

// twin is the state of the comparison for one guest.
type twin struct {
	availability.Comparison
	host       *host
	own, other silence       // of the guest and of its twin
	stopped    time.Duration // until when a fault keeps the twin from running
	harmedAt   time.Duration // when a reboot of the guest was last justified
}

// compareFrom adds a fault that has just begun to each guest's comparison.
func (w *World) compareFrom(f Fault, a *active) {
	if !w.schedule.Brief && !w.schedule.Timed {
		return
	}
	for _, g := range w.vms {
		p := g.agreed()
		if g.twin == nil {
			g.twin = &twin{host: w.hosts[hostOf(p.Primary)], own: silence{last: w.now}, other: silence{last: w.now}}
			g.twin.Mode, g.twin.Harmed = p.Mode, true
		}
		t, kind := g.twin, g.limitOf(f, a, p)
		t.Duration += f.For
		if kind != availability.Unrelated {
			t.Faults = append(t.Faults, kind)
		}
		switch {
		case kind == availability.PrimaryFails, kind == availability.PlannedMove:
			t.stopped = math.MaxInt64 // The twin is dead, or the operator has asked for what follows.
		case f.Kind.aboutVM() && f.VM == g.id:
			t.stopped = max(t.stopped, w.now+f.For)
		}
	}
}

// followTwins runs after every event.
func (w *World) followTwins() {
	for _, g := range w.vms {
		t := g.twin
		if t == nil {
			continue
		}
		t.own.respond(g.heard)
		if t.host.dark == 0 && w.now >= t.stopped {
			t.other.respond(w.now)
		}

		p := g.agreed()
		primary := w.hosts[hostOf(p.Primary)]
		cutOff := w.now-g.heard >= core.RebootPatience*(1000-maxDrift)/1000
		if cutOff || primary.part(DeadDisk).faults > 0 || t.stopped == math.MaxInt64 {
			t.harmedAt = w.now
		}
		if primary != t.host && primary.dark > 0 && p.Mode == core.ModeRestart {
			t.except(availability.NewHostCutOff)
		}
		if primary.part(SlowDisk).faults > 0 && p.Backup != "" && w.hosts[hostOf(p.Backup)].part(SlowDisk).faults > 0 {
			t.except(availability.StorageStalls)
		}
	}
}

func (t *twin) except(kind availability.Kind) {
	if !slices.Contains(t.Faults, kind) {
		t.Faults = append(t.Faults, kind)
	}
}

// noteFailover records whether a failover reboots the guest, and whether that is justified.
func (g *vm) noteFailover(was *core.Protection, planned bool) {
	migrated := planned && g.w.hosts[hostOf(was.Primary)].copies[g.id] != nil
	if t := g.twin; t != nil && was.Mode == core.ModeRestart && !migrated {
		t.Rebooted, t.Boot = true, t.Boot+booting
		t.Harmed = t.Harmed && g.w.now-cmp.Or(t.harmedAt, -harmLasts) < harmLasts
		g.w.stats.Reboots++
	}
}

// compareTwins runs at the end of a schedule.
func (w *World) compareTwins() {
	for _, g := range w.vms {
		if t := g.twin; t != nil {
			t.own.respond(w.now)
			t.other.respond(w.now)
			t.Silence, t.TwinSilence = t.own.sum, t.other.sum
			if err := t.Check(); err != nil {
				w.harmed(WorseOff, "%s: %v", domains[g.id], err)
			}
		}
	}
}
