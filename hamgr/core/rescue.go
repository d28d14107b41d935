package core

import (
	"slices"
	"time"
)

// This file has the rule for partial failures: a guest or a replica leaves a failed part if another host is known to be
// better. A guest leaves by a planned move, and fails over only if its host does not complete that move.

const (
	// commonFaultDelay is how long the failure of a network or a share is left alone. If the cause is a switch or a
	// server, the other hosts report it within that time.
	commonFaultDelay = 4 * time.Second
	// handoverPatience is how long a host with a failed part has to hand a guest over. A handover is one checkpoint, so
	// it does not take longer for a large guest.
	handoverPatience = 5 * time.Second
	// statePatience replaces it for a guest that still serves its clients. It outlasts the wait for a spanning tree.
	statePatience = 2 * time.Minute
	// migrationPatience is how long a guest in restart mode may try to leave failed storage with its memory. It is a
	// limit on the guest's time without disks, after which a reboot is the lesser harm.
	migrationPatience = 20 * time.Second
	// daemonPatience is how long such a guest waits for its backup host's daemon. Its output is held meanwhile, although
	// some of its disks may still work.
	daemonPatience = 5 * time.Minute
)

// onFailedPart reports whether the guest or its replica depends on a failed part.
func (d *decider) onFailedPart(p *Protection) bool {
	for _, name := range [...]string{p.Primary, p.Backup} {
		if !d.host(name).damaged {
			continue
		}
		if _, failed := d.state.FailedPart(*p, name); failed {
			return true
		}
	}
	return false
}

// rescue decides for a guest with a backup host, if either of its hosts has a failed part. If it returns false, planned
// work continues, and the decision has at most a reason.
func (d *decider) rescue(p Protection) (next decision, decided bool) {
	fault, failed := d.state.FailedPart(p, p.Primary)
	diskless := fault.harm() == withoutDisk
	if diskless && p.Phase == Syncing { // A failed disk must not overwrite an older copy that is intact.
		return propose(p, Command{Kind: GoSolo, Cause: fault.Describe(p.Primary)}), true
	}

	if failed && p.Phase == Protected {
		why := d.whyGuestStays(p, fault)
		if why == "" {
			return d.leave(p, fault), true
		}
		next = wait("it stays on %s, although %s; %s", p.Primary, fault.Describe(p.Primary), why)
	}
	if diskless { // The replica may be the only good copy, so not even a drain gives it up.
		return next, true
	}
	if replace, leaves := d.rescueReplica(p); leaves {
		return replace, true
	}
	return next, false
}

// keepsOnlyGoodCopy reports whether a guest whose disks have failed waits for its backup host's daemon. A replica in
// restart mode outlives that daemon, as long as its host stays up.
func (d *decider) keepsOnlyGoodCopy(p Protection) bool {
	fault, diskless := d.state.FailedStorage(p, p.Primary)
	survives := p.Mode == ModeRestart && d.state.HasSoundReplica(p) && d.view.HostSilence(p.Backup) == 0
	needed := diskless && !fault.Confined && within(daemonPatience, fault.Since, d.view.Now)
	return needed && survives && !d.view.StayOnFailedParts
}

// whyGuestStays says why a protected guest does not leave a failed part now, or returns "".
func (d *decider) whyGuestStays(p Protection, fault PartRecord) string {
	backup := d.host(p.Backup)
	switch {
	case d.view.StayOnFailedParts && d.host(p.Primary).Usable():
		return "leave_failed_parts is off"
	case !d.view.alive(p.Backup) || d.view.processGone(p.Backup):
		return p.Backup + " is unreachable"
	case backup.Leaving:
		return p.Backup + " is shutting down"
	case backup.Drained && fault.harm() == endangered:
		return p.Backup + " is drained"
	case p.Suspended && fault.harm() != withoutDisk: // It would get no new replica until it resumes.
		return "it is suspended"
	case d.mayBeEverywhere(fault):
		return "the other hosts may be about to report the same fault"
	}
	return d.state.whyNoBetter(p, p.Backup, fault.Part, d.view.Now)
}

// mayBeEverywhere reports whether it is too early to tell that a fault is limited to its host.
func (d *decider) mayBeEverywhere(fault PartRecord) bool {
	return fault.common() && within(commonFaultDelay, fault.Since, d.view.Now)
}

// leave takes a guest to its backup host.
func (d *decider) leave(p Protection, fault PartRecord) decision {
	cause := fault.Describe(p.Primary)
	justFailed := within(refusalBackoff, p.MoveFailedAt, d.view.Now)
	// The primary is alive and keeps its lease, so only buffered output fences it (invariant I2). In restart mode, a
	// failover costs the guest its memory, which only the loss of its disks justifies.
	mayFailOver := p.buffersOutput() && (p.Mode != ModeRestart || fault.harm() == withoutDisk)

	switch {
	case mayFailOver && (justFailed && fault.harm() > endangered || d.moveIsOverdue(p, fault)):
		return propose(p, Command{Kind: FailOver, Cause: cause})
	case p.Moving:
		return wait("%s is handing it over to %s, because %s", p.Primary, p.Backup, cause)
	case justFailed:
		return wait("its move to %s has failed, and hamgr will retry shortly, because %s", p.Backup, cause)
	}
	return d.evacuate(p, cause)
}

// moveIsOverdue reports whether the primary has had enough time for a requested move since the fault began.
func (d *decider) moveIsOverdue(p Protection, fault PartRecord) bool {
	patience := handoverPatience
	if p.Mode == ModeRestart {
		patience = migrationPatience
	} else if fault.harm() == endangered {
		patience = statePatience
	}
	recent := func(e Event) bool {
		return e.Kind == Move && e.Domain == p.Domain && within(patience, e.Time, d.view.Now)
	}
	return p.Moving && !within(patience, fault.Since, d.view.Now) && !slices.ContainsFunc(d.state.Events, recent)
}

// rescueReplica gives up a replica that depends on a failed part, or that offers its guest no way off one. Unless its
// own disks are gone, such a replica is better than none, so it stays until a better host can take the next one.
func (d *decider) rescueReplica(p Protection) (next decision, leaves bool) {
	primary := d.host(p.Primary)
	mayBeNeeded := p.Moving || primary.Leaving || !d.view.alive(p.Primary) || d.state.storageStalls(p)
	if mayBeNeeded || d.view.StayOnFailedParts && !primary.Drained {
		return decision{}, false
	}

	fault, failed := d.state.FailedPart(p, p.Backup)
	cause := fault.Describe(p.Backup)
	if fault.harm() == withoutDisk && !fault.Shared {
		return propose(p, Command{Kind: GoSolo, Backup: p.Backup, Cause: cause}), true
	}
	own, urgent := d.state.FailedPart(p, p.Primary)
	if urgent && !failed && p.Phase == Protected {
		// A probation that is about to end is quicker than a sync.
		fault, cause = own, d.state.whyNoBetter(p, p.Backup, own.Part, d.view.Now.Add(probation))
		failed = cause != ""
	}
	// After a failed sync to a better host, trying again immediately would leave the guest without any replica.
	triedInVain := p.Refusals > 0 || p.turnedDown(d.view.Now) && fault.Since.Before(p.TurnedDownAt)
	tooEarly := d.mayBeEverywhere(fault) || d.mayBeEverywhere(own) // The guest may be about to move to its replica.
	if !failed || triedInVain || p.Suspended || tooEarly {
		return decision{}, false
	}

	noBetter := slices.DeleteFunc(slices.Clone(d.placement.nodes), func(host string) bool {
		return d.state.whyNoBetter(p, host, fault.Part, d.view.Now) == ""
	})
	host, found := d.placement.best(p, noBetter...)
	if !found || d.placement.compare(p, host, p.Backup) > 0 { // The replica would come straight back.
		return decision{}, false
	}

	// Replicas take turns, as in a drain, unless the guest itself is waiting for a way out.
	if !urgent && d.busy().other(p, p.Primary, host) != "" {
		return decision{}, false
	}
	d.placement.reserve(p, host)
	return propose(p, Command{Kind: GoSolo, Cause: cause}), true
}
