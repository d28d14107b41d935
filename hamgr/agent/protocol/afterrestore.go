package protocol

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// pausesBetweenStarts spaces the attempts to boot a guest from its newest disks by about ten seconds.
const pausesBetweenStarts = 200

// afterRestore knows of a guest that ran here and ended before the cluster had heard of it: its newest disks are here. A
// former host that has refused the guest has no copy that could go on.
func (p *Primary) afterRestore(o core.Protection) (core.Command, bool) {
	if p.justRestored(o) {
		return *p.Restored, true
	}
	g := p.Machine.State(false)
	c, known := AfterRestore(o, g), g != Unknown
	if g.over() && o.Provisional {
		return p.afterUnconfirmed(o, c), true
	}
	history, hasHistory := p.Machine.(restoreHistory)
	if hasHistory && history.NeverResumed(o) {
		return c, known
	}
	retries := hasHistory && history.Confirmed(o) && !mayNeedChoice(o)
	if g == Hung && retries {
		c.Cause = "its start hangs on " + o.Primary
		return p.retryStart(o, c)
	}
	if g.over() && p.bootsOwnDisks(o) {
		if c, known = p.start(o); o.BootsSpare(p.Node) {
			if c.Kind == core.Restored {
				c.Cause = o.BootedSpare()
			}
			return c, known
		}
		if c.Kind == core.GiveBack && retries {
			return p.retryStart(o, c)
		}
	}
	switch {
	case c.Kind != core.GiveBack:
	case p.hasNewestDisks(o): // The leader keeps the guest here; see core.State.Proposal.
		c.Backup = o.Primary
	case hasHistory && history.Confirmed(o): // The disks may only be unmounted, so this host keeps looking for them.
		c.Kind, c.Cause = core.MarkLost, "it may have run on "+o.Primary+", which cannot find its newest disks"
		return c, known && o.Phase != core.Lost
	}
	return c, known
}

// mayNeedChoice reports whether an operator may have to choose between the disks of both hosts. That is possible only
// after the failover has ended.
func mayNeedChoice(o core.Protection) bool {
	return o.HasUnflushedDisks() || slices.Contains(o.Diverged, o.Former)
}

// retryStart follows a failed boot from the newest disks. The guest is reported as lost once, so that the former host
// keeps its copy. Later failures only delay the next attempt.
func (p *Primary) retryStart(o core.Protection, failure core.Command) (core.Command, bool) {
	failure.Kind, failure.Stopped = core.MarkLost, false // The next attempt may run the guest.
	if o.Phase != core.Lost {
		return failure, true
	}
	for range pausesBetweenStarts {
		if now := p.Cluster.Order(); now == nil || now.Generation != o.Generation || !p.Cluster.Pause() {
			break
		}
	}
	return failure, false
}

// restoreHistory is an optional part of Machine. It knows more about a failover to this host than the disks show.
type restoreHistory interface {
	// NeverResumed reports whether this process has seen the restore fail before the guest could run.
	NeverResumed(o core.Protection) bool
	// Confirmed is core.State.FailoverIsConfirmed.
	Confirmed(o core.Protection) bool
}

// hasNewestDisks reports whether the guest may have run here since it left the former host. That is not so if that
// host has just given it back.
func (p *Primary) hasNewestDisks(o core.Protection) bool {
	_, refused := o.Refused[o.Former]
	return !refused && (o.HasUnflushedDisks() || p.Machine.Ran(o))
}

// bootsOwnDisks reports whether the guest is restored by a boot from disks that it has run from on this host.
func (p *Primary) bootsOwnDisks(o core.Protection) bool {
	if o.BootsSpare(p.Node) {
		return o.Spare.Ran
	}
	return (o.Disks || o.Mode == core.ModeRestart) && p.hasNewestDisks(o)
}
