package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file checks in every schedule that a guest runs again while some faults last: a host that is impaired or off, or
// a Hang. The latter stops one step of a failover, a move or a start on a host that keeps sending heartbeats.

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
	Loaded     Step = "loaded"     // QEMU has read the guest's state
	Launched   Step = "launched"   // libvirt has started a guest from its definition
)

const (
	hangEvery = 100 // one seed in this many uses drawHang

	// The agent's limits for a QEMU that hangs are a sixth of the real ones.
	restoreTimeout = 10 * time.Second
	bootTimeout    = 20 * time.Second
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
	for _, mode := range modes {
		for _, faults := range departures {
			if mode == core.Checkpoint && faults[len(faults)-1].Kind == AskMoveNow { // The leader refuses that.
				continue
			}
			for _, step := range []Step{Flushing, Sealed, Confirmed, Loaded, Resumed, Reported} {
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
		w.stats.Hangs, w.outlasts, w.progress.began = 1, true, w.now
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

// progress is the state of the progress check.
type progress struct {
	began time.Duration // since when only faults that last have been active
	next  time.Duration // the time of the next check
	hung  *copy         // the QEMU that Schedule.Hang has stopped
}

func (p *progress) hang(c *copy) {
	p.hung = c
	c.hung++
}

// outlast ends the faults at Schedule.Calm, except those that last. checkProgress ends these.
func (w *World) outlast() {
	for i, f := range w.schedule.Faults {
		if f.Lasts && w.active[i].on {
			w.outlasts, w.progress.began = true, w.now
		} else {
			w.ends(i)
		}
	}
	if !w.outlasts || w.schedule.Hang.planned() {
		w.calm()
	}
}

// checkProgress finds a guest that stays down, although only faults that last are left. It ends those once all guests
// have recovered, or have had the time for it.
func (w *World) checkProgress() {
	p := &w.progress
	if w.now < p.next {
		return
	}
	p.next = w.now + 100*time.Millisecond
	troubled := w.resolve(Leader) < 0
	for i, f := range w.schedule.Faults {
		troubled = troubled || w.active[i].on && !f.Lasts
	}

	recovered, owed := true, false
	for _, g := range w.vms {
		responds := g.heard > max(p.began+time.Second, w.now-time.Second)
		recovered = recovered && responds && !g.isBusy()
		i := slices.IndexFunc(w.hosts, g.couldRunOn)
		if troubled || responds || i < 0 || g.awaitsLease() {
			g.helpless = w.now
			continue
		}
		owed = true
		o := g.agreed()
		if o.Mode == core.ModeRestart && g.awaitsDaemon() { // It keeps its memory for a minute.
			g.excused = max(g.excused, g.helpless+core.RebootPatience/2)
		}
		if w.now > max(g.helpless, g.heard, g.excused)+progressLimit {
			w.harmed(NoProgress, "%s has been down for %s, although %s is healthy and has all of its writes: it is %s on %s",
				domains[g.id], ms(w.now-g.heard), names[i], o.Phase, o.Primary)
		}
	}
	owed = owed || slices.ContainsFunc(w.vms, (*vm).isBusy) // The flushes ahead of a move can outlast progressLimit.
	if w.outlasts && !w.stable && (recovered || w.now > p.began+progressLimit && !owed || w.now > p.began+3*progressLimit) {
		w.endLastingFaults(recovered)
	}
}

func (w *World) endLastingFaults(recovered bool) {
	for _, g := range w.vms {
		if c := g.owner(); c != nil && w.stats.Moves > 0 && c.host.hangs(Sealed) {
			w.harmed(WorseOff, "%s was moved from a healthy disk to the hung one on %s", domains[g.id], c.host.name)
		}
		if recovered && g.copies > 1 {
			g.reach(outlasted)
		}
	}
	if c := w.progress.hung; c != nil {
		c.goesOn()
	}
	w.calm()
}

// awaitsLease reports an exception that the manual states. A daemon that waits for libvirt keeps sending heartbeats, so
// its lease never counts as expired, and a guest with unbuffered output cannot fail over.
func (g *vm) awaitsLease() bool {
	p := g.agreed()
	return g.awaitsDaemon() && (!p.Mode.Holds() || p.WantedMode != "" || p.MayBypass() || p.Bypass.Closing != 0)
}

// awaitsDaemon reports whether the guest is protected, and its primary's daemon runs but has not registered.
func (g *vm) awaitsDaemon() bool {
	p := g.agreed()
	daemon := g.w.hosts[hostOf(p.Primary)].proc
	return p.Phase == core.Protected && daemon != nil && !daemon.caughtUp
}

// isBusy reports whether the guest is being moved or drained.
func (g *vm) isBusy() bool {
	p, known := g.w.ledger.newest().s.Protections[domains[g.id]]
	return known && (p.Moving || p.Destination != "" || p.Seed.Host != "" || g.w.drains(p))
}

// couldRunOn reports whether a host is healthy, and has everything that the guest's clients have seen. It does not count
// if the guest has been started elsewhere since, because the managers cannot know that no client has seen that copy.
func (g *vm) couldRunOn(h *host) bool {
	p, known := g.w.ledger.newest().s.Protections[domains[g.id]]
	hangs := g.w.schedule.Hang.planned() && h.id == g.w.schedule.Hang.Host
	if !known || p.Phase == core.Off || h.proc == nil || hangs || !h.hasLibvirt() {
		return false
	}
	isNewest := func(r *replica) bool { return r.branch == g.line && g.lacks(r) == "" }
	if c := h.copies[g.id]; c != nil {
		return isNewest(&replica{branch: c.branch, count: c.count})
	}
	if b := h.proc.agent.backups[g.id]; b != nil {
		return b.replica.epoch > 0 && isNewest(&b.replica)
	}
	d := &h.disks[g.id]
	boots := p.Mode == core.ModeRestart || g.w.schedule.Hang.planned()
	return boots && protocol.Has(h.name, p) && p.Starts < core.StartsAtMost && !d.of.IsZero() && isNewest(&d.replica)
}
