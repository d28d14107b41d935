package sim

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// Unavailable is the check that a fault disturbs no guest more than the manual allows.
const Unavailable = "unavailable"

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
	KillHamgr:    {availability.DaemonDown, availability.BackupFails},
	StopHamgr:    {availability.DaemonDown, availability.BackupFails},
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

// partLimits does the same for failing parts, which disturb only the guests that run on them.
var partLimits = map[FaultKind]availability.Kind{
	BrokenCable: availability.GuestNetworkFails, LostProbes: availability.GuestNetworkFails,
	SlowDisk: availability.PrimaryDiskFails, DeadDisk: availability.PrimaryDiskFails,
	DeadState: availability.StateDiskFails, BadSector: availability.Routine,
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
		g.watch.kinds = append(g.watch.kinds, g.limitOf(f, a, &g.watch.before))
		g.watch.limit = availability.For(g.watch.before.Mode, g.watch.kinds...)
		g.watch.over = max(g.watch.over, w.now+f.For)
	}
}

// limitOf returns the row of the table that applies to this guest.
func (g *vm) limitOf(f Fault, a *active, p *core.Protection) availability.Kind {
	hits := func(name string) bool {
		return hostOf(name) == a.target || f.Kind.betweenTwo() && hostOf(name) == a.peer
	}
	switch limit, declared := limits[f.Kind]; {
	case partLimits[f.Kind] != "" && hits(p.Primary):
		return partLimits[f.Kind]
	case partLimits[f.Kind] != "":
	case g.w.schedule.Detour && slices.Contains(managementFaults, f.Kind):
	case !declared:
		return availability.Several
	case f.Kind.aboutVM() && f.VM != g.id:
		return availability.Unrelated
	case f.Kind.aboutVM() || hits(p.Primary):
		return limit.primary
	case hits(p.Backup):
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
