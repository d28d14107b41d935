package sim

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models hosts that send heartbeats and keep their replicas, but are slow to take a guest over, or lack
// libvirt. Such a fault may outlast all others (Fault.Lasts), so that only hamgr's own reaction can help.
//
// A running session and the resume of a standby do not need libvirt. A new session, a move in restart mode, a boot, the
// end of a copy and the start of a daemon do.

// The faults that impair a host.
const (
	SlowFlush    FaultKind = "slow-flush"    // each flush of a replica on the target takes Fault.Takes
	SlowResume   FaultKind = "slow-resume"   // likewise each resume or start of a guest
	LibvirtDies  FaultKind = "libvirt-dies"  // calls to libvirt fail immediately
	LibvirtHangs FaultKind = "libvirt-hangs" // calls to libvirt get no answer
)

var (
	impairments = []FaultKind{SlowFlush, SlowFlush, SlowResume, LibvirtDies, LibvirtHangs}
	slowSteps   = []time.Duration{time.Second, 3 * time.Second, 7 * time.Second, 25 * time.Second}
	modes       = []core.Mode{core.Buffer, core.Checkpoint, core.ModeRestart}

	errNoLibvirt = errors.New("libvirt does not respond")
)

// impairedEvery is the number of seeds among which one uses drawImpaired.
const impairedEvery = 10

// drawImpaired draws a healthy cluster, one reason for a guest to leave its host, and an impairment that lasts.
func drawImpaired(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x696d7061))
	s := Schedule{
		Seed: seed, Planned: true, Hosts: 3 + r.IntN(2), Managers: 3, Second: true, Seasoned: r.IntN(4) == 0,
		Latency: 100 * time.Microsecond, Jitter: time.Millisecond,
	}
	s.drawVMs(r)
	s.VMs[0].Mode, s.VMs[0].Migration = modes[r.IntN(len(modes))], time.Duration(r.IntN(2))*time.Second

	kinds := []FaultKind{AskMove, AskMove, AskDrain, AskDrain, AskMoveNow, CutOff, PowerOff, KillQEMU, RestartHamgr}
	kind := kinds[r.IntN(len(kinds))]
	departure := Fault{Kind: kind, At: timedWarmUp, For: kind.drawDuration(r), Target: Primary}
	offset := time.Duration(r.IntN(1500)-1000) * time.Millisecond
	impairment := drawImpairment(r, departure.At+offset, []Target{Backup, Backup, Backup, Primary}[r.IntN(4)])
	impairment.Lasts = true
	s.Calm = departure.At + departure.For + time.Second
	s.addFaults(departure, impairment)
	return s
}

func drawImpairment(r *rand.Rand, at time.Duration, target Target) Fault {
	kind := impairments[r.IntN(len(impairments))]
	f := Fault{Kind: kind, At: at, For: kind.drawDuration(r), Target: target, Lasts: r.IntN(2) == 0}
	if kind.slowsSteps() {
		f.Takes = slowSteps[r.IntN(len(slowSteps))]
	}
	return f
}

// withImpairments adds impairments and planned restarts to a third of the schedules, at any time.
func (s Schedule) withImpairments() Schedule {
	r := rand.New(rand.NewPCG(s.Seed, 0x616e7974))
	if r.IntN(3) > 0 || s.Planned && len(s.Faults) == 1 { // The latter is compared with its plan.
		return s
	}
	s.Disks = r.IntN(4) > 0
	for range 1 + r.IntN(2) {
		at := quiet + time.Duration(r.Int64N(int64(s.Calm-quiet)))
		if len(s.Faults) > 0 && r.IntN(2) == 0 { // It meets the reaction to another fault.
			at = s.Faults[r.IntN(len(s.Faults))].At + time.Duration(r.IntN(1000)-300)*time.Millisecond
		}
		f := drawImpairment(r, at, s.drawTarget(r))
		if r.IntN(3) == 0 {
			f = Fault{Kind: RestartHamgr, At: at, For: RestartHamgr.drawDuration(r), Target: f.Target}
		}
		s.addFaults(f)
	}
	return s
}

func (s *Schedule) addFaults(more ...Fault) {
	s.Faults = append(s.Faults, more...)
	slices.SortStableFunc(s.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

func (k FaultKind) slowsSteps() bool { return k == SlowFlush || k == SlowResume }

// suffers reports whether a fault of one of the kinds is active on the host, and how long a step then takes.
func (h *host) suffers(kinds ...FaultKind) (takes time.Duration, found bool) {
	for i, f := range h.w.schedule.Faults {
		if a := &h.w.active[i]; a.on && a.target == h.id && slices.Contains(kinds, f.Kind) {
			takes, found = max(takes, f.Takes), true
		}
	}
	return takes, found
}

func (h *host) hasLibvirt() bool {
	_, down := h.suffers(LibvirtDies, LibvirtHangs)
	return !down
}

// callLibvirt fails immediately if libvirt is dead, and after the limit if it hangs.
func (t *task) callLibvirt(limit time.Duration) error {
	for end := t.p.w.now + limit; !t.p.hasLibvirt(); t.wait(libvirtPoll, nil) {
		if _, dead := t.p.suffers(LibvirtDies); dead || t.p.w.now >= end {
			return errNoLibvirt
		}
	}
	return nil
}

// resumeSlowly takes the time that a slow host needs to run a guest. The manual's limits exclude that time.
func (t *task) resumeSlowly(g *vm) {
	if takes, slow := t.p.suffers(SlowResume); slow {
		g.reach(slowResume)
		g.excused = t.p.w.now + t.p.local(takes)
		t.wait(takes, nil)
	}
}
