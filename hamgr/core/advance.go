package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// step is one edge of the drawing above Phase.
type step struct {
	from   []Phase
	to     Phase
	raises bool // the generation, because the step changes who may run the guest or send its output
	// change does what is particular to the edge. p is a copy with the new phase and generation; s still has the protection as it was.
	change func(s State, p *Protection, c Command) (Event, error)
}

// advance is the set of compare-and-set: it moves one protection along one edge.
func advance(s *State, c Command, step step) (Event, error) {
	p, err := current(*s, c)
	if err != nil {
		return Event{}, err
	}
	if !slices.Contains(step.from, p.Phase) {
		return Event{}, fmt.Errorf("%w: %s of %q requires one of the phases %v, but the guest is %s", ErrWrongPhase, c.Kind, c.Domain, step.from, p.Phase)
	}
	if step.raises {
		p.Generation = max(p.Generation+1, c.SkipTo)
	}
	if p.Phase != step.to {
		p.Phase, p.Since, p.Reason = step.to, c.Time, c.Cause
	}
	if step.to != Protected && p.WantedMode != "" { // no session runs in the old mode any longer
		p.Mode, p.WantedMode = p.WantedMode, ""
	}
	event, err := step.change(*s, &p, c)
	if err != nil {
		return Event{}, err
	}
	p.clearForeign()
	if step.to != Lost { // A guest that is given up has still not run on its new primary.
		p.Provisional = c.Provisional && c.Kind == FailOver
		p.HandedOver = p.Provisional && c.Planned
		p.FormerPaused = p.HandedOver && c.Paused
	}
	if p.runs() && !p.HasUnflushedDisks() { // It continues on another host.
		p.Unflushed = Unflushed{}
	}
	p.Home = cmp.Or(c.Home, p.Home)
	if c.LeavesNewer {
		p.DisksSince = p.Generation - 1 // the generation of the stale replica that is booted
		if c.Complete {
			p.Continued = Continuation{Host: p.Former, DisksSince: p.DisksSince}
		}
	}
	s.put(p)
	event.Domain, event.Generation = p.Domain, p.Generation
	return event, nil
}

// owned lists the fields of a protection that only some phases have. No step clears them by hand.
var owned = []struct {
	by    []Phase
	clear func(p *Protection)
}{
	{[]Phase{Solo, Syncing, Off, Recovering}, func(p *Protection) { p.Keeper, p.MovedFrom = "", "" }},
	{[]Phase{Solo, Syncing}, func(p *Protection) { p.Unfinished = "" }},
	{[]Phase{Syncing, Protected}, func(p *Protection) { p.Backup, p.BackupRunID, p.Bypass = "", "", Bypass{} }},
	{[]Phase{Solo, Syncing, Protected}, func(p *Protection) { p.Destination, p.ReadyIn = "", "" }},
	{[]Phase{Protected}, func(p *Protection) { p.Moving, p.Degraded, p.Seed = false, "", SeedState{} }},
	{[]Phase{Recovering}, func(p *Protection) { p.ColdStart, p.Starting = false, false }},
	{[]Phase{Off}, func(p *Protection) { p.Spare.Complete = p.Spare.Complete && p.BootsSpare(p.Primary) }},
	{[]Phase{Off}, func(p *Protection) { p.Transfer, p.MissingImage, p.Edited = Transfer{}, "", false }},
	{[]Phase{Recovering, Lost}, func(p *Protection) { p.Former, p.Stopped, p.NotStarted = "", false, false }},
	{[]Phase{Recovering, Lost, Off}, func(p *Protection) { p.Booted = false }},
	{[]Phase{Solo, Syncing, Recovering, Lost, Off}, func(p *Protection) { p.Spare, p.Starts = Spare{}, 0; p.forgetRefusals() }},
}

// clearForeign clears the fields that the protection's phase does not own.
func (p *Protection) clearForeign() {
	for _, fields := range owned {
		if !slices.Contains(fields.by, p.Phase) {
			fields.clear(p)
		}
	}
}

// giveTo makes a host the primary, and returns the previous one. If the new primary was the pinned backup, the two change places.
func (p *Protection) giveTo(host string) (previous string) {
	previous, p.Primary = p.Primary, host
	if p.Pinned == host {
		p.Pinned = previous
	}
	p.swapTimelines(previous)
	return previous
}

func assign(s State, p *Protection, c Command) (Event, error) {
	if err := checkBackup(s, *p, c.Backup); err != nil {
		return Event{}, err
	}
	if slices.Contains(p.Diverged, c.Backup) {
		return Event{}, fmt.Errorf("%w: %s has a diverged copy of %q", ErrWrongPhase, c.Backup, p.Domain)
	}
	p.Backup, p.BackupRunID = c.Backup, s.Nodes[c.Backup].replicaID(p.Mode)
	if p.Destination != p.Backup { // it could not take the guest
		p.Destination = ""
	}
	if p.WasOff && p.Mode != ModeRestart && p.Spare.Node == p.Backup { // the first copy overwrites these disks
		p.Spare = Spare{}
	}
	return Event{Node: p.Primary, Target: p.Backup}, nil
}

func synced(s State, p *Protection, c Command) (Event, error) {
	if s.replicaGone(*p) {
		return Event{}, replicaLost(*p)
	}
	if len(p.Refused) > 0 {
		p.TurnedDownAt = c.Time
	}
	p.OutputFenced = true
	return Event{Node: p.Primary, Target: p.Backup}, nil
}

// replicaGone reports whether the backup has lost its replicas since it was assigned to p.
func (s State) replicaGone(p Protection) bool {
	return p.Backup != "" && s.Nodes[p.Backup].replicaID(p.Mode) != p.BackupRunID
}

func replicaLost(p Protection) error {
	return fmt.Errorf("%w: hamgr on %s has restarted since it became the backup host of %q", ErrReplicaLost, p.Backup, p.Domain)
}

// goSolo gives the replica up. A complete copy of the disks makes its host the resync source, unless that host keeps failing.
func goSolo(s State, p *Protection, c Command) (Event, error) {
	blamed := c.Backup != ""
	failedAgain := blamed && p.turnedDown(c.Time)
	p.keepSpare(s, c)
	switch {
	case s.Protections[p.Domain].Phase == Protected && p.Disks && !failedAgain:
		p.Keeper = p.Backup
		if c.Orderly {
			p.MovedFrom = p.Backup
		}
	case blamed && p.Keeper == p.Backup: // the resync from its disks has failed
		p.Keeper = ""
	}
	if c.KeepsCopy {
		p.Unfinished = p.Backup
	} else if p.Unfinished == p.Backup {
		p.Unfinished = ""
	}
	if blamed || !s.Nodes[p.Backup].Usable() || p.movesToSeed() {
		p.switchToSeed()
	}
	if blamed {
		p.refuse(p.Backup, c)
	}
	return Event{Node: p.Backup, Target: p.Primary}, nil
}

// failOver makes the backup the primary. It checks the mode again, which may have changed since the decision.
func failOver(s State, p *Protection, c Command) (Event, error) {
	was := s.Protections[p.Domain]
	switch {
	case !was.modeBuffers() && !c.CannotEmit:
		return Event{}, fmt.Errorf("%w: %q is in %s mode, so a failover must wait for the primary's lease to expire", ErrUnfenced, p.Domain, Checkpoint)
	case !was.buffersOutput() && !c.CannotEmit:
		return Event{}, fmt.Errorf("%w: %q has unbuffered traffic, so a failover must wait for the primary's lease to expire", ErrUnfenced, p.Domain)
	case c.Planned && !was.Moving:
		return Event{}, fmt.Errorf("%w: the move of %q was cancelled", ErrStaleGeneration, p.Domain)
	case s.replicaGone(*p):
		return Event{}, replicaLost(*p)
	}
	p.Former = p.giveTo(p.Backup) // even if its copy has ended, it may have the newest disks
	p.leaveSpare(p.Former, c)
	if c.KeepsDisks {
		p.Keeper, p.MovedFrom = p.Former, p.Former
	}
	if c.Planned && !s.Nodes[p.Former].Usable() {
		p.switchToSeed()
	}
	p.MoveFailedAt = time.Time{}
	return Event{Node: p.Former, Target: p.Primary}, nil
}

// giveBack returns a guest that could not be restored to its previous primary, which may still have its copy. The failed host must be
// fenced: it has confirmed that no copy runs there, or the guest was to run behind a lease, and that has expired.
func giveBack(s State, p *Protection, c Command) (Event, error) {
	if err := p.checkRevocable(c); err != nil {
		return Event{}, err
	}
	fenced := c.Stopped || c.CannotEmit && p.OnLoss == OnLossRestart
	switch {
	case p.Former == "":
		return Event{}, fmt.Errorf("%w: no other host has a copy of %q", ErrWrongPhase, p.Domain)
	case !fenced:
		return Event{}, fmt.Errorf("%w: %q may run on %s", ErrUnfenced, p.Domain, p.Primary)
	}
	failed := p.giveTo(p.Former)
	p.Former, p.Reason = "", c.Cause
	if c.Backup == failed { // the guest has run there, so its newest disks are there, should the old copy have ended
		p.Former = failed
	} else if c.Stopped && !slices.Contains(s.Protections[p.Domain].Diverged, failed) {
		p.Diverged = withoutHost(p.Diverged, failed)
	}
	if p.Spare.Node == p.Primary { // these disks are the guest's again
		p.Spare = Spare{}
	}
	if c.Spare != nil {
		p.Spare = *c.Spare
	}
	if c.KeepsCopy {
		p.Keeper, p.MovedFrom = failed, ""
	}
	// In mode restart the copy may have been shut down for a move. Only its disks count then.
	p.ColdStart, p.NotStarted, p.Booted = p.Mode == ModeRestart && p.Former == "", false, false
	p.refuse(failed, c)
	return Event{Node: failed, Target: p.Primary}, nil
}

// move asks the primary to hand the guest over. A second request changes nothing.
func move(_ State, p *Protection, _ Command) (Event, error) {
	p.Moving, p.Destination = true, ""
	return Event{Node: p.Primary, Target: p.Backup}, nil
}

// moveTo gives the replica up, so that the next one is on the host to which the guest is to move.
func moveTo(s State, p *Protection, c Command) (Event, error) {
	if err := checkBackup(s, *p, c.Backup); err != nil {
		return Event{}, err
	}
	p.Destination = c.Backup
	_, err := goSolo(s, p, Command{Time: c.Time})
	p.Destination = c.Backup // even if a seed there is unfinished
	return Event{Node: p.Primary, Target: p.Destination}, err
}

// moveFailed withdraws the request of move.
func moveFailed(_ State, p *Protection, c Command) (Event, error) {
	p.Moving, p.MoveFailedAt = false, c.Time
	return Event{Node: p.Primary}, nil
}

func degraded(_ State, p *Protection, c Command) (Event, error) {
	p.Degraded = c.Cause
	return Event{Node: p.Primary, Target: p.Backup}, nil
}

func fullyProtected(_ State, p *Protection, _ Command) (Event, error) {
	p.Degraded = ""
	return Event{Node: p.Primary, Target: p.Backup}, nil
}

// restored records that the guest runs on its primary.
func restored(_ State, p *Protection, _ Command) (Event, error) {
	if p.ColdStart && !p.Starting {
		p.Alone = time.Time{} // the operator's work on the guest has ended with it
		p.Starts++
		p.Refusals = 0
	}
	if p.Spare.Node == p.Primary {
		if p.Spare.stale() {
			p.Newest = p.Former
		}
		p.Spare = Spare{}
	}
	p.Spare.NotBooted = "" // the guest writes again, so that replica is stale from now on
	return Event{Node: p.Primary}, nil
}

// StartsAtMost is how often a lost guest is restarted until it is protected again. A guest whose
// QEMU dies each time must not be restarted for ever.
const StartsAtMost = 3

// Restarts reports whether hamgr boots the guest again when it is lost.
func (p Protection) Restarts() bool {
	if p.awaitsChoiceOfDisks() {
		return false
	}
	startsWithHost := p.Autostart && p.Booted // as libvirt would, had hamgr not switched autostart off
	bootsFromDisks := p.Mode == ModeRestart && p.Starts < StartsAtMost
	return p.restartsAnywhere() || p.onlyOnPrimary() && (startsWithHost || bootsFromDisks)
}

// restartsAnywhere reports whether the operator's policy allows a restart on any host.
func (p Protection) restartsAnywhere() bool {
	return p.OnLoss == OnLossRestart && p.Starts < StartsAtMost
}

// onlyOnPrimary reports whether the guest ran last on its primary, and no other host has a copy that could continue.
func (p Protection) onlyOnPrimary() bool {
	return !p.NotStarted && p.Former == "" && len(p.Copies) == 0
}

// fencedByLease reports whether the end of the primary's lease stops all output of the guest. No lease gates a network function.
func (p Protection) fencedByLease() bool { return p.OutputFenced && !p.Function }

// restart boots a lost guest. Before that happens on another host, its last host must be fenced: it has confirmed that no copy runs
// there, or its lease has expired. In the latter case it may only be cut off, and keeps its copy until the guest has started.
// Whether to restart a guest on its last host is left to Decide, because managers of two versions may disagree.
func restart(s State, p *Protection, c Command) (Event, error) {
	elsewhere := c.Backup != p.Primary
	fenced := p.Stopped || c.CannotEmit && p.fencedByLease()
	switch _, known := s.Nodes[c.Backup]; {
	case p.OnLoss != OnLossRestart && (elsewhere || p.Former != ""):
		return Event{}, fmt.Errorf("%w: %q must not be restarted on %q (policy %q)", ErrWrongPhase, p.Domain, c.Backup, p.OnLoss)
	case p.Disks && p.Former != "":
		return Event{}, fmt.Errorf("%w: the newest disks of %q may be on %s", ErrWrongPhase, p.Domain, p.Former)
	case !known:
		return Event{}, unknownNode(c.Backup)
	case c.Backup == p.Former:
		return Event{}, fmt.Errorf("%w: %s may still have a copy of %q, which takes precedence", ErrWrongPhase, c.Backup, p.Domain)
	case elsewhere && !fenced:
		return Event{}, fmt.Errorf("%w: %q may still be running on %s, and cannot start elsewhere until that host's lease expires", ErrUnfenced, p.Domain, p.Primary)
	}
	last := p.giveTo(c.Backup)
	if elsewhere {
		if p.Former == "" && !p.Stopped && !p.NotStarted {
			p.Former = last
		}
		p.NotStarted, p.Booted = true, false
	}
	p.ColdStart, p.Stopped = true, false
	return Event{Node: last, Target: p.Primary}, nil
}

// markLost gives a guest up. A guest with a replica is not lost, unless its primary reports that the guest itself has failed (CannotEmit).
func markLost(s State, p *Protection, c Command) (Event, error) {
	if s.Protections[p.Domain].Phase == Protected && !s.replicaGone(*p) && !c.CannotEmit {
		return Event{}, fmt.Errorf("%w: %q is protected, with its replica on %s", ErrWrongPhase, p.Domain, p.Backup)
	}
	p.Stopped = c.Stopped
	if p.Power.Reboot || !p.Restarts() { // Otherwise the stop applies to the restarted guest.
		p.Power.abandon("the guest was lost: " + c.Cause)
	}
	if p.ColdStart { // the boot has failed
		p.refuse(p.Primary, c)
	}
	return Event{Node: p.Primary}, nil
}
