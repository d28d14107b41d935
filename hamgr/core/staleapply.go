package core

import "fmt"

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
	p.abandonTransfer()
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
