package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// Unavailable is the check that a fault disturbs no guest more than the manual allows.
const Unavailable = "unavailable"

const (
	timedEvery = 10              // one seed in this many draws a timed schedule
	warmUp     = 2 * time.Second // until all guests of a timed schedule are protected
)

// limits declares the limit of each fault for the guests that run on its target, and for those whose replica is there.
// It omits changes of configuration, storms, and panics that leave the guest stopped.
var limits = map[FaultKind]struct{ primary, backup availability.Kind }{
	PowerOff:     {availability.PrimaryFails, availability.BackupFails},
	KillQEMU:     {primary: availability.PrimaryFails},
	HangQEMU:     {primary: availability.ProcessFails},
	Sleep:        {primary: availability.GuestStops},
	Panic:        {primary: availability.GuestStops},
	AskMove:      {primary: availability.PlannedMove},
	AskMoveNow:   {primary: availability.PrimaryFails},
	AskDrain:     {availability.PlannedMove, availability.BackupFails},
	KillHamgr:    {availability.ProcessFails, availability.BackupFails},
	StopHamgr:    {availability.ProcessFails, availability.BackupFails},
	StandStill:   {availability.ProcessFails, availability.BackupFails},
	CutOff:       {availability.PrimaryCutOff, availability.BackupFails},
	Deaf:         {availability.PrimaryCutOff, availability.BackupFails},
	Mute:         {availability.PrimaryCutOff, availability.BackupFails},
	CutPair:      {availability.BackupFails, availability.BackupFails},
	DeafTo:       {availability.BackupFails, availability.BackupFails},
	GuestNet:     {availability.SwitchReboots, availability.Unrelated}, // No host reports it, so nothing moves.
	ClockJump:    {availability.Unrelated, availability.Unrelated},
	DiskStall:    {availability.PrimaryDiskFails, availability.BackupFails},
	NoMemory:     {availability.MemoryShort, availability.MemoryShort},
	NoBoot:       {availability.Unrelated, availability.Unrelated},
	Firewall:     {availability.FirewallReload, availability.FirewallReload},
	LinksDown:    {availability.LinksFlap, availability.BackupFails},
	SlowLink:     {availability.BadLink, availability.BadLink},
	LossyLink:    {availability.BadLink, availability.BadLink},
	ReplicaStall: {availability.PrimaryDiskFails, availability.BackupDiskStalls},
	OutOfMemory:  {availability.MemoryShort, availability.MemoryShort},
}

// mustBeDetected lists faults that usually end before their limit. Some of them last for the time outlasting instead,
// so that only hamgr's own reaction can meet the limit.
var mustBeDetected = []FaultKind{HangQEMU, StopHamgr, KillHamgr, StandStill, CutOff, Deaf, Mute, CutPair, DeafTo}

const outlasting = 25 * time.Second

// timedKinds is what drawTimed chooses from. Degradations are rare in other schedules, so they get more weight.
var timedKinds = slices.Concat(slices.Sorted(maps.Keys(limits)), degradations, degradations)

// drawTimed draws a healthy cluster and one fault. A stalled replica is followed by the failure of its primary.
func drawTimed(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x74696d6564))
	s := Schedule{
		Seed: seed, Timed: true, Hosts: 3 + r.IntN(2), Managers: 3, Second: true, Seasoned: r.IntN(2) == 0,
		Latency: 100 * time.Microsecond, Jitter: time.Millisecond,
	}
	s.drawVMs(r)
	kind := timedKinds[r.IntN(len(timedKinds))]
	f := Fault{Kind: kind, For: kind.drawDuration(r), Target: s.drawTarget(r), Peer: s.drawTarget(r)}
	f.At = warmUp + time.Duration(r.IntN(200))*time.Millisecond
	if slices.Contains(mustBeDetected, kind) && r.IntN(3) == 0 {
		f.For = outlasting
	}
	if kind == ClockJump {
		f.Jump = time.Duration(r.IntN(40)-20) * time.Second
	}
	s.Faults, s.Calm = []Fault{f}, f.At+f.For+time.Second
	if kind == ReplicaStall {
		s.Faults[0].Target = Backup
		s.Faults = append(s.Faults, Fault{Kind: PowerOff, At: f.At + shortest, For: f.For, Target: Primary})
	}
	return s
}

// watch is the state of the availability check for one guest.
type watch struct {
	before core.Protection // at the first fault
	copies int             // vm.copies at the first fault
	kinds  []availability.Kind
	limit  availability.Limit
	over   time.Duration // when the last fault ends
}

// expect updates the limit of every guest for a fault that has just begun.
func (w *World) expect(f Fault, a *active) {
	if !w.schedule.Timed {
		return
	}
	for _, g := range w.vms {
		p := g.agreed()
		if g.watch == nil {
			if p == nil || p.Phase != core.Protected {
				w.harmed(Unserved, "%s is not protected when the first fault begins", domains[g.id])
				return
			}
			g.watch = &watch{before: *p, copies: g.copies}
		}
		g.watch.kinds = append(g.watch.kinds, g.limitOf(f, a))
		g.watch.limit = availability.For(g.watch.before.Mode, g.watch.kinds...)
		g.watch.over = max(g.watch.over, w.now+f.For)
	}
}

// limitOf returns the row of the table that applies to this guest.
func (g *vm) limitOf(f Fault, a *active) availability.Kind {
	hits := func(name string) bool {
		return hostOf(name) == a.target || f.Kind.betweenTwo() && hostOf(name) == a.peer
	}
	switch limit, declared := limits[f.Kind]; {
	case !declared:
		return availability.Several
	case f.Kind.aboutVM() && f.VM != g.id:
		return availability.Unrelated
	case f.Kind.aboutVM() || hits(g.watch.before.Primary):
		return limit.primary
	case hits(g.watch.before.Backup):
		return limit.backup
	}
	return availability.Unrelated
}

// checkAvailability runs after every event, so it also notices a silence that never ends.
func (w *World) checkAvailability() {
	for _, g := range w.vms {
		if g.watch == nil {
			continue
		}
		before := &g.watch.before
		outcome := availability.Outcome{
			Mode: before.Mode, Silence: w.now - g.heard, FailedOver: w.ownerOf(g) != before.Primary,
			// A guest that has no running copy is about to be rebooted.
			Rebooted: before.Mode == core.ModeRestart && (g.running == 0 || g.copies > g.watch.copies),
		}
		if g.watch.limit.PlusDuration {
			outcome.Silence = w.now - max(g.heard, g.watch.over)
		}
		if err := g.watch.limit.Check(outcome); err != nil {
			w.harmed(Unavailable, "%s: %v", domains[g.id], err)
		}
	}
}
