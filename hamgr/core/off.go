package core

import (
	"fmt"
	"time"
)

// A protection stays in place when its guest is shut down.
//
//	                   ShutDown          Started
//	solo, syncing, ---------------> off ---------> solo
//	protected                       | ^             ^
//	                Start, BootSpare| |ShutDown     | Restored
//	                                v |             |
//	                             recovering --------+
//
// A guest that is off is not fenced: anyone can start it on its host through libvirt. It is therefore booted on another
// host only at the request of an operator, who confirms that its own host is down.

// AfterShutDown returns the command to propose instead of c. It turns ShutDown into Unprotect for members of scale
// groups, which their group starts and stops.
func (s State) AfterShutDown(c Command) Command {
	if c.Kind != ShutDown {
		return c
	}
	if _, _, member := s.MemberOf(s.Protections[c.Domain].UUID); member {
		c.Kind = Unprotect
	}
	return c
}

// shutDown applies ShutDown. The replica's disks are kept. They count as stale until the primary has sent the final
// writes; see noteFinalWrites.
func shutDown(s State, p *Protection, c Command) (Event, error) {
	switch was := s.Protections[p.Domain]; {
	case was.Phase == Recovering && was.Recovery() != RecoveryStart:
		return Event{}, fmt.Errorf("%w: %q is being restored", ErrWrongPhase, p.Domain)
	case was.Phase == Recovering: // The start has failed, so the guest has written nothing.
		p.Spare.Complete = was.StartsBesideCompleteReplica()
		p.refuse(p.Primary, c)
	case was.Phase == Protected && p.Disks && !s.replicaGone(was):
		p.Keeper, p.Spare = was.Backup, Spare{Node: was.Backup, Of: c.Time}
	}
	p.Power.afterShutDown(c)
	p.WasOff = true
	p.OutputFenced, p.Suspended = false, false
	p.ProbeFailed = ""
	return Event{Node: p.Primary, Reverts: c.Reverts}, nil
}

// noteFinalWrites records whether the replica of a guest that is off has all its writes. That stops being true if
// someone modifies one of the guest's images.
func (p *Protection) noteFinalWrites(r Spare) (Event, bool, error) {
	if r.Complete {
		p.Keeper, p.Spare = r.Node, Spare{Node: r.Node, Of: p.Since, Complete: true}
	} else {
		p.Spare.Complete = false
	}
	return Event{}, false, nil
}

// start applies Start, which tells the primary to boot the guest.
func start(_ State, p *Protection, c Command) (Event, error) {
	if c.Spare != nil && p.Spare.Complete {
		p.Spare.CompleteAt = c.Spare.CompleteAt
	}
	p.ColdStart, p.Starting = true, true
	return Event{Node: p.Primary}, nil
}

// started applies Started, which reports that the guest runs again.
func started(_ State, p *Protection, _ Command) (Event, error) {
	p.abandonTransfer()
	p.forgetRefusals()
	return Event{Node: p.Primary}, nil
}

// startPatience is how long each step of an ordinary start may take: the boot, and the choice of a backup host.
const startPatience = time.Minute

// StartsNormally reports whether a guest that was off is being started or is about to get its replica, and nothing has
// failed or taken long.
func (p Protection) StartsNormally(now time.Time) bool {
	awaitsReplica := p.Phase == Solo && p.WasOff && !p.OutputFenced && p.Starts == 0 && p.Refusals == 0 && !p.soloOrdered(now)
	return (p.Recovery() == RecoveryStart || awaitsReplica) && within(startPatience, p.Since, now)
}

// ReplicaHost returns the host with a guest's replica, or "". That of a guest that is off may be stale.
func (s State) ReplicaHost(p Protection) string {
	if p.Phase == Off {
		return s.Nodes[p.Spare.Node].Name
	}
	return p.Backup
}
