package core

import (
	"fmt"

	"github.com/hamgr/hamgr/internal/shell"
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

// AfterShutDown returns the command to propose instead of c. It turns ShutDown into Unprotect while any node is too old
// for the off phase, and for members of scale groups, which their group starts and stops.
func (s State) AfterShutDown(c Command) Command {
	if c.Kind != ShutDown {
		return c
	}
	if _, _, member := s.MemberOf(s.Protections[c.Domain].UUID); member || !s.Knows(ShutDown) {
		c.Kind = Unprotect
	}
	return c
}

// shutDown applies ShutDown. The replica's disks are kept. They count as stale until the primary has sent the final
// writes; see noteFinalWrites.
func shutDown(s State, p *Protection, c Command) (Event, error) {
	switch was := s.Protections[p.Domain]; {
	case was.Phase == Recovering && !was.Starting:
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
	return Event{Node: p.Primary}, nil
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
	p.forgetRefusals()
	return Event{Node: p.Primary}, nil
}

// off decides for a guest that is off. It is started to complete a reboot, or after its host has booted if it has
// autostart. Otherwise it waits for its user.
func (d *decider) off(p Protection) decision {
	switch primary := d.host(p.Primary); {
	case primary.dead:
		return wait("waiting for an operator: it is off, and %s is unreachable; %s", p.Primary, p.OffAdvice())
	case (p.Power.Pending() || p.Booted) && d.state.AwaitsFinalWrites(p, d.view.Now):
		return wait("waiting for %s to receive its last writes before it starts", p.Spare.Node)
	case p.Power.Pending() && d.view.alive(p.Primary):
		return propose(p, d.state.StartCommand(p, "it powered off during a requested reboot"))
	case p.Power.Pending():
		return wait("waiting for %s to start it", p.Primary)
	case !p.Booted:
		return wait("nothing to do: it is off, and will be protected when it starts; run hamgr start %s to start it",
			shell.Arg(p.Domain))
	case p.refusedBy(p.Primary, d.view.Now) || !d.view.alive(p.Primary):
		return wait("it is set to autostart; hamgr will retry shortly")
	}
	return propose(p, d.state.StartCommand(p, p.Primary+" has booted, and the guest is set to autostart"))
}

// startFailure says why a guest that should run is still off, or returns "".
func (p Protection) startFailure() string {
	if p.Phase != Off || p.Refused[p.Primary] == "" || !p.RefusedAt.Equal(p.Since) {
		return ""
	}
	return "it is off, because " + p.Refused[p.Primary]
}

// OffAdvice says how a guest that is off can be started while its host is down.
func (p Protection) OffAdvice() string {
	switch name := shell.Arg(p.Domain); {
	case p.Spare.Complete:
		return fmt.Sprintf("run hamgr start %s to boot it on %s with no data loss", name, p.Spare.Node)
	case p.Spare.Node != "":
		return fmt.Sprintf("run hamgr start --lose-newer-writes %s to boot it on %s from its disks as of %s",
			name, p.Spare.Node, moment(p.Spare.Of))
	}
	return "no other host has its disks"
}

// deathWhileOff returns the effect of a node's failure on a guest that is off.
func (p Protection) deathWhileOff(node string) Death {
	if node != p.Primary {
		return Death{Node: node, Outcome: "it is off, and can be started on " + p.Primary, Survives: true}
	}
	return Death{Node: node, Outcome: "it is off; " + p.OffAdvice(), Survives: p.Spare.Complete}
}
