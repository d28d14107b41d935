package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file lets one step of a failover, a move or a start hang on a host that keeps sending heartbeats. Unlike other
// faults, a hang does not end before the guest runs again, so only hamgr's own reaction can meet the limit.

// NoProgress is the check that a guest runs within its limit, if there is a quorum and a healthy host has all of its
// acknowledged writes.
const NoProgress = "no-progress"

// Hang makes a host hang whenever it tries to reach a step, from the schedule's last fault on.
type Hang struct {
	Step Step `json:"step"`
	Host int  `json:"host"`
}

// These steps can hang too, in addition to those of a failover.
const (
	Registered Step = "registered" // a new daemon has reached libvirt, and has told the managers
	Launched   Step = "launched"   // libvirt has started a guest from its definition
)

const (
	hangEvery = 100 // one seed in this many uses drawHang

	// The agent's limits for a QEMU that hangs are a sixth of the real ones.
	restoreTimeout = 10 * time.Second
	startTimeout   = 5 * time.Second

	// progressLimit covers the leader's patience with an unconfirmed failover, an election and a boot.
	progressLimit = 45 * time.Second
)

// hangCase is a hang, and the faults that lead to it. The guest runs on the first host, with its replica on the second.
type hangCase struct {
	Hang
	mode   core.Mode
	faults []Fault // whose times count from the end of the warm-up
}

var hangCases = listHangCases()

func listHangCases() (cases []hangCase) {
	const later = 5 * time.Second // The guest is protected again by then.
	powerCut := []Fault{
		{Kind: PowerOff, For: time.Second}, {Kind: PowerOff, For: time.Second, Target: 1},
		{Kind: PowerOff, For: time.Second, Target: 2},
	}
	departures := [][]Fault{
		{{Kind: AskMove}},
		{{Kind: AskMoveNow}},
		{{Kind: CutOff, For: later}},
		{{Kind: PowerOff, For: later}},
		{{Kind: ShutDown, For: time.Second}, {Kind: AskMove, At: later}},
		{{Kind: Release, For: grace / 8}, {Kind: AskMoveNow, At: 2 * later}},
	}
	for _, mode := range []core.Mode{core.Buffer, core.ModeRestart} {
		for _, faults := range departures {
			for _, step := range []Step{Flushing, Sealed, Confirmed, Resumed, Reported} {
				cases = append(cases, hangCase{Hang{step, 1}, mode, faults})
			}
		}
		cases = append(cases,
			hangCase{Hang{Registered, 1}, mode, powerCut},
			hangCase{Hang{Reported, 0}, mode, []Fault{{Kind: ShutDown, For: time.Second}}})
	}
	return append(cases, hangCase{Hang{Launched, 0}, core.ModeRestart, []Fault{{Kind: KillQEMU}}})
}

func drawHang(seed uint64) Schedule {
	return hangCases[seed/hangEvery%uint64(len(hangCases))].schedule(seed)
}

func (c hangCase) schedule(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x68616e67))
	guest := VM{
		Pinned: 1, Auto: true, Anew: r.IntN(4) == 0, Mode: c.mode, Epoch: 100 * time.Millisecond,
		Migration: time.Duration(r.IntN(2)) * time.Second,
	}
	s := Schedule{
		Seed: seed, Hang: c.Hang, Hosts: 3 + r.IntN(2), Managers: 3, VMs: []VM{guest}, Faults: slices.Clone(c.faults),
		Latency: 100 * time.Microsecond, Jitter: time.Millisecond,
	}
	for i := range s.Faults {
		s.Faults[i].At += timedWarmUp
		s.Calm = s.Faults[i].At + 2*progressLimit
	}
	return s
}

func (h Hang) planned() bool { return h.Step != "" }

// hangs reports whether the host fails to reach a step now. The first time starts the guest's limit.
func (h *host) hangs(step Step) bool {
	w := h.w
	pending := func(f Fault) bool { return f.At > w.now }
	if w.stable || w.schedule.Hang != (Hang{step, h.id}) || slices.ContainsFunc(w.schedule.Faults, pending) {
		return false
	}
	if w.stats.Hangs == 0 {
		w.stats.Hangs, w.hungAt = 1, w.now
		if w.say != nil {
			w.tell("FAULT", "%s hangs before the step %q", h.name, step)
		}
	}
	return true
}

// reach returns when the task's host can take a step.
func (t *task) reach(step Step) {
	for t.p.hangs(step) {
		t.wait(reconcileEvery, nil)
	}
}

// reachWithin is reach for a step that the agent abandons after a limit.
func (t *task) reachWithin(step Step, limit time.Duration) error {
	if !t.p.hangs(step) {
		return nil
	}
	t.wait(limit, nil)
	return errors.New("its QEMU did not respond in time")
}

// checkProgress runs after every event. It ends the hang once the guest serves its clients from disks that work.
func (w *World) checkProgress() {
	if w.stats.Hangs == 0 || w.stable {
		return
	}
	g := w.vms[0]
	switch {
	case g.heard > w.hungAt+time.Second:
		if c := g.owner(); c != nil && w.stats.Moves > 0 && c.host.hangs(Sealed) {
			w.harmed(WorseOff, "%s was moved from a healthy disk to the hung one on %s", domains[g.id], c.host.name)
		}
		w.calm()
	case w.now > w.hungAt+progressLimit:
		if i := slices.IndexFunc(w.hosts, g.couldRunOn); i >= 0 {
			w.harmed(NoProgress, "%s has been down for %s, although %s is healthy and has all of its writes: %s",
				domains[g.id], ms(w.now-g.heard), names[i], g.unserved())
		}
	}
}

// couldRunOn reports whether a host is healthy, and has everything that the guest's clients have seen.
func (g *vm) couldRunOn(h *host) bool {
	if h.proc == nil || h.id == g.w.schedule.Hang.Host {
		return false
	}
	if c := h.copies[g.id]; c != nil {
		return g.lacks(&replica{branch: c.branch, count: c.count}) == ""
	}
	if b := h.proc.agent.backups[g.id]; b != nil {
		return g.lacks(&b.replica) == ""
	}
	d := &h.disks[g.id]
	return !d.of.IsZero() && g.lacks(&d.replica) == ""
}
