package core

import (
	"fmt"

	"github.com/hamgr/hamgr/internal/shell"
)

// A protection outlives its guest's shutdown.
//
//	                   ShutDown          Started
//	solo, syncing, ---------------> off ---------> solo
//	protected                       | ^             ^
//	                Start, BootSpare| |ShutDown     | Restored
//	                                v |             |
//	                             recovering --------+
//
// Nothing fences a guest that is off: anybody may start it on its host. So only an operator, who vouches that this host is down, has
// it booted on another one.

// AfterShutDown returns what to propose for c. A shutdown ends the protection while an older hamgr is in the cluster. It also ends
// that of a scale group's member, which its group starts and shuts down.
func (s State) AfterShutDown(c Command) Command {
	if c.Kind != ShutDown {
		return c
	}
	if _, _, member := s.MemberOf(s.Protections[c.Domain].UUID); member || !s.Knows(ShutDown) {
		c.Kind = Unprotect
	}
	return c
}

// shutDown keeps the replica's disks. They are stale until the primary has sent the last writes, see lastWrites.
func shutDown(s State, p *Protection, c Command) (Event, error) {
	switch was := s.Protections[p.Domain]; {
	case was.Phase == Recovering && !was.Starting:
		return Event{}, fmt.Errorf("%w: %q is being restored", ErrWrongPhase, p.Domain)
	case was.Phase == Recovering:
		p.refuse(p.Primary, c)
	case was.Phase == Protected && p.Disks && !s.replicaGone(was):
		p.Keeper, p.Spare = was.Backup, Spare{Node: was.Backup, Of: c.Time}
	}
	p.WasOff, p.OutputFenced, p.Suspended, p.ProbeFailed = true, false, false, ""
	return Event{Node: p.Primary}, nil
}

// lastWrites records whether the replica of a guest that is off has all of its writes. It has not once somebody changes an image.
func (p *Protection) lastWrites(r Spare) (Event, bool, error) {
	if r.Complete {
		p.Keeper, p.Spare = r.Node, Spare{Node: r.Node, Of: p.Since, Complete: true}
	} else {
		p.Spare.Complete = false
	}
	return Event{}, false, nil
}

// start has the primary start the guest.
func start(_ State, p *Protection, _ Command) (Event, error) {
	p.ColdStart, p.Starting = true, true
	return Event{Node: p.Primary}, nil
}

func started(_ State, p *Protection, _ Command) (Event, error) {
	p.forgetRefusals()
	return Event{Node: p.Primary}, nil
}

// off starts a guest with its host. Any other one waits for its user.
func (d *decider) off(p Protection) decision {
	switch primary := d.host(p.Primary); {
	case primary.dead:
		return wait("waiting for an operator: it is off, and %s is unreachable; %s", p.Primary, p.OffAdvice())
	case !p.Booted:
		return wait("nothing to do: it is off, and will be protected when it starts; run hamgr start %s to start it", shell.Arg(p.Domain))
	case p.refusedBy(p.Primary, d.view.Now) || !d.view.alive(p.Primary):
		return wait("it is set to autostart; hamgr will retry shortly")
	}
	return propose(p, Command{Kind: Start, Cause: p.Primary + " has booted, and the guest is set to autostart"})
}

// OffAdvice says how a guest that is off can be started without its host.
func (p Protection) OffAdvice() string {
	switch name := shell.Arg(p.Domain); {
	case p.Spare.Complete:
		return fmt.Sprintf("run hamgr start %s to boot it on %s with no data loss", name, p.Spare.Node)
	case p.Spare.Node != "":
		return fmt.Sprintf("run hamgr start --lose-newer-writes %s to boot it on %s from its disks as of %s", name, p.Spare.Node, moment(p.Spare.Of))
	}
	return "no other host has its disks"
}

// whileOff is what the death of a node means for a guest that is off.
func (p Protection) whileOff(node string) Death {
	if node != p.Primary {
		return Death{Node: node, Outcome: "it is off, and can be started on " + p.Primary, Survives: true}
	}
	return Death{Node: node, Outcome: "it is off; " + p.OffAdvice(), Survives: p.Spare.Complete}
}
