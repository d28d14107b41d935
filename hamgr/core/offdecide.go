package core

import (
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// off decides for a guest that is off. It is started to complete a reboot, or after its host has booted if it has
// autostart. Otherwise it waits for its user.
func (d *decider) off(p Protection) decision {
	switch primary := d.host(p.Primary); {
	case primary.dead:
		return waitOn(WaitOperator, p.Primary,
			"waiting for an operator: it is off, and %s is unreachable; %s", p.Primary, d.state.OffAdvice(p))
	case (p.Power.Pending() || p.Booted) && d.state.AwaitsFinalWrites(p, d.view.Now):
		return waitOn(WaitFinalWrites, p.Spare.Node,
			"waiting for %s to receive its last writes before it starts", p.Spare.Node)
	case p.Power.Pending() && d.view.alive(p.Primary):
		return propose(p, d.state.StartCommand(p, "it powered off during a requested reboot"))
	case p.Power.Pending():
		return waitOn(WaitHost, p.Primary, "waiting for %s to start it", p.Primary)
	case !p.Booted:
		return decision{why: func() string { return p.startAdvice(d.view.Now) }, idle: true}
	case p.refusedBy(p.Primary, d.view.Now) || !d.view.alive(p.Primary):
		return waitOn(WaitRetry, p.Primary, "it is set to autostart; hamgr will retry shortly")
	}
	return propose(p, d.state.StartCommand(p, p.Primary+" has booted, and the guest is set to autostart"))
}

// startAdvice describes a guest that stays off until its user starts it, with all of its faults.
func (p Protection) startAdvice(now time.Time) string {
	start := "run hamgr start " + shell.Arg(p.Domain)
	switch faults := describeFaults(p.Faults(now)); {
	case p.startFailure() != "": // That fault says that the guest is off.
		return faults + "; fix the cause, then " + start
	case p.MissingImage != "":
		return "it is off, and " + p.DescribeMissingImage() + "; " + p.MissingImageAdvice() + but(faults)
	case faults != "":
		return "it is off, and " + faults + "; " + start + " to start it"
	}
	return "it is off, and will be protected when it starts; " + start + " to start it"
}
