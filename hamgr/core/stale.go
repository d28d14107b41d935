package core

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// Spare is a stale replica of a guest in restart mode: a complete copy of its disks that may lack acknowledged writes.
// It is either a replica that is no longer updated, or the disks on a previous primary. The guest is booted from it
// only at an operator's request.
//
// A replica from which the guest failed to boot after a failover is also recorded as a Spare. It lacks no writes until
// the guest runs again, so its host retries the boot automatically.
type Spare struct {
	Node string    `json:"node"`
	Of   time.Time `json:"of"`            // it has every write that was acknowledged before this time
	Ran  bool      `json:"ran,omitempty"` // the guest has run from it

	NotBooted string `json:"not_booted,omitempty"` // why the boot after a failover failed, if it did
	Complete  bool   `json:"complete,omitempty"`   // the guest is off, and the replica has all its writes, flushed
	Unclean   bool   `json:"unclean,omitempty"`    // it is not crash-consistent; see CopyUnclean

	// CompleteAt is the generation of a start that began while the replica was complete. It has no meaning in any other
	// generation. Command.Spare of Start sets it to ask for that record.
	CompleteAt uint64 `json:"complete_at,omitempty"`
}

// stale reports whether the replica may lack acknowledged writes.
func (r Spare) stale() bool { return r.NotBooted == "" && !r.Complete }

// durable reports whether the replica survives a reboot of its host, because it has been flushed.
func (r Spare) durable() bool { return r.Ran || !r.stale() }

// keepSpare records the replica that a command gives up as stale. It has all writes that were acknowledged so far.
func (p *Protection) keepSpare(s State, c Command) {
	if was := s.Protections[p.Domain]; was.Phase == Protected && was.Mode == ModeRestart && !s.replicaGone(was) {
		p.Spare = Spare{Node: was.Backup, Of: c.Time}
	}
}

// bootSpare applies BootSpare, which boots a guest from its stale replica. The operator has confirmed that the guest's
// last host is powered off. The newer disks there are kept, and the guest is returned to that host if the boot fails.
//
// A primary that has lost the guest's disks also passes a start on in this way; see healthycopy.go.
func bootSpare(s State, p *Protection, c Command) (Event, error) {
	switch was := s.Protections[p.Domain]; {
	case was.StartsBesideCompleteReplica():
		p.ColdStart, p.Starting, p.Spare.Complete = false, false, true
		p.Since, p.Reason = c.Time, c.Cause
	case was.Phase == Recovering:
		return Event{}, fmt.Errorf("%w: %q is being restored", ErrWrongPhase, p.Domain)
	}

	former := p.Former
	if c.Spare != nil && former == c.Backup { // the previous primary has only the disks left, not a running copy
		former = ""
	}
	switch _, known := s.Nodes[c.Backup]; {
	case !known:
		return Event{}, unknownNode(c.Backup)
	case p.Spare.Node == "" || p.Spare.Node != c.Backup || p.Spare.Node == p.Primary:
		return Event{}, fmt.Errorf("%w: %q has no older copy on %q", ErrWrongPhase, p.Domain, c.Backup)
	case former != "":
		return Event{}, fmt.Errorf("%w: %s may still have a copy of %q, which takes precedence",
			ErrWrongPhase, former, p.Domain)
	}
	p.Former, p.Keeper = p.giveTo(p.Spare.Node), ""
	p.forgetRefusals()
	p.Stopped, p.NotStarted, p.Booted = false, false, false
	return Event{Node: p.Former, Target: p.Primary}, nil
}

// leaveSpare records the disks on the host that a guest leaves as its stale replica.
func (p *Protection) leaveSpare(host string, c Command) {
	p.Spare = Spare{}
	if p.Mode == ModeRestart {
		p.Spare = Spare{Node: host, Of: c.Time, Ran: true}
	}
}

// LacksWrites reports whether a guest that is booted from the replica may go back in time.
func (r Spare) LacksWrites() bool { return r.stale() }

// BootsSpare reports whether node must boot the guest from its stale replica.
func (p Protection) BootsSpare(node string) bool {
	return p.Phase == Recovering && p.Primary == node && p.Spare.Node == node && !p.ColdStart
}

// BootedSpare returns a message that says which disks the guest was booted from.
func (p Protection) BootedSpare() string {
	if !p.Spare.stale() {
		return "booted from its disks, with all acknowledged writes"
	}
	if p.Spare.Unclean {
		return fmt.Sprintf("booted from %s; the newer disks are on %s", p.Spare.uncleanCopy(), p.Former)
	}
	return fmt.Sprintf("booted from its disks as of %s, without later writes; the newer disks are on %s",
		moment(p.Spare.Of), p.Former)
}

// spareGone records that the stale replica on a node can no longer be booted.
func spareGone(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.Backup == "" || p.Spare.Node != c.Backup {
		return Event{}, false, nil
	}
	p.Spare = Spare{}
	return Event{Node: c.Backup}, true, nil
}

// spareFound records a stale replica that a host has found, if it is newer than the known one.
func spareFound(_ *State, p *Protection, c Command) (Event, bool, error) {
	switch {
	case c.Spare != nil && p.Phase == Off:
		return p.noteFinalWrites(*c.Spare)
	case c.Spare == nil || p.Phase != Lost:
		return Event{}, false, fmt.Errorf("%w: %s of %q, which is %s", ErrWrongPhase, c.Kind, c.Domain, p.Phase)
	case !p.LacksSpare(*c.Spare):
		return Event{}, false, nil
	}
	sameHost := p.Spare.Node == c.Spare.Node // only the details have changed, which is not worth an event
	p.Spare = *c.Spare
	return Event{Node: p.Spare.Node}, !sameHost, nil
}

// LacksSpare reports whether a stale replica that a host has found should be recorded. That is so if the lost guest has
// none or an older one, or if the details of the known one have changed.
func (p Protection) LacksSpare(found Spare) bool {
	known := p.Spare
	newer := known.NotBooted == "" && found.Of.After(known.Of)
	otherCause := known.Node == found.Node && (known.NotBooted != found.NotBooted || found.Unclean && !known.Unclean)
	return p.mayBootOn(found.Node) && (known.Node == "" || newer || otherCause)
}

// mayBootOn reports whether a stale replica on node could be used: the guest is lost, and no third host has a copy that
// could be resumed.
func (p Protection) mayBootOn(node string) bool {
	return p.Phase == Lost && node != p.Primary && (p.Former == "" || p.Former == node)
}

// Left returns when a lost guest left a host, which is the age of its disks there. It is zero if the guest was never
// there, or if the event has been discarded.
func (s State) Left(p Protection, host string) time.Time {
	if p.Former == host {
		return p.Since
	}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind == FailOver && e.Domain == p.Domain && e.Node == host {
			return e.Time
		}
	}
	return time.Time{}
}

// NotBooted returns the Spare that remains on the primary after the guest has failed to boot there. It returns nil
// unless the boot was from a replica with all acknowledged writes.
func (p Protection) NotBooted(why string) *Spare {
	fromReplica := p.Mode == ModeRestart && p.Phase == Recovering && !p.ColdStart || p.BootsSpare(p.Primary)
	if stale := p.BootsSpare(p.Primary) && p.Spare.stale(); !fromReplica || stale {
		return nil
	}
	of := p.Since
	if p.BootsSpare(p.Primary) {
		of = p.Spare.Of
	}
	return &Spare{Node: p.Primary, Of: of, NotBooted: why}
}

// SpareAdvice tells an operator how a lost guest can be started from its stale replica. It is empty if there is none.
func (p Protection) SpareAdvice() string {
	if p.Spare.Node == "" || !p.mayBootOn(p.Spare.Node) {
		return ""
	}
	if p.Spare.NotBooted != "" {
		return fmt.Sprintf("%s has all of its disks, but could not boot it: %s. "+
			"It will be booted there once that is fixed; run hamgr start %s to retry now",
			p.Spare.Node, p.Spare.NotBooted, shell.Arg(p.Domain))
	}
	if p.Spare.Unclean {
		return fmt.Sprintf("%s has %s. If %s is off and cannot be back soon, "+
			"hamgr start --lose-newer-writes %s starts it from that copy",
			p.Spare.Node, p.Spare.uncleanCopy(), p.Primary, shell.Arg(p.Domain))
	}
	return fmt.Sprintf("%s has its disks as of %s; if %s is powered off and will not be back soon, "+
		"run hamgr start --lose-newer-writes %s to boot from them and discard all later writes",
		p.Spare.Node, moment(p.Spare.Of), p.Primary, shell.Arg(p.Domain))
}
