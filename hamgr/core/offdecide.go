package core

import "github.com/hamgr/hamgr/internal/shell"

// off decides for a guest that is off. It is started to complete a reboot, or after its host has booted if it has
// autostart. Otherwise it waits for its user.
func (d *decider) off(p Protection) decision {
	switch primary := d.host(p.Primary); {
	case primary.dead:
		return waitOn(WaitOperator, p.Primary,
			"waiting for an operator: it is off, and %s is unreachable; %s", p.Primary, p.OffAdvice())
	case (p.Power.Pending() || p.Booted) && d.state.AwaitsFinalWrites(p, d.view.Now):
		return waitOn(WaitFinalWrites, p.Spare.Node,
			"waiting for %s to receive its last writes before it starts", p.Spare.Node)
	case p.Power.Pending() && d.view.alive(p.Primary):
		return propose(p, d.state.StartCommand(p, "it powered off during a requested reboot"))
	case p.Power.Pending():
		return waitOn(WaitHost, p.Primary, "waiting for %s to start it", p.Primary)
	case !p.Booted && len(p.Faults(d.view.Now)) > 0: // Explain appends the faults.
		return wait("it needs attention: hamgr start %s would start it", shell.Arg(p.Domain))
	case !p.Booted:
		return wait("nothing to do: it is off, and will be protected when it starts; run hamgr start %s to start it",
			shell.Arg(p.Domain))
	case p.refusedBy(p.Primary, d.view.Now) || !d.view.alive(p.Primary):
		return waitOn(WaitRetry, p.Primary, "it is set to autostart; hamgr will retry shortly")
	}
	return propose(p, d.state.StartCommand(p, p.Primary+" has booted, and the guest is set to autostart"))
}
