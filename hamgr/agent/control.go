package agent

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/internal/console"
	"github.com/hamgr/hamgr/hamgr/agent/internal/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// controlRetryTime limits the retries of an operator's action on a guest.
const controlRetryTime = 5 * time.Second

// logAction records an operator's action before it happens. The managers accept that only in the current generation,
// which proves that the domain on this host is the guest, and not its replica or an old copy.
func (a *Agent) logAction(ctx context.Context, name string, kind core.Kind, cause string) error {
	return a.proposeAsPrimary(ctx, core.Command{Kind: kind, Domain: name, Cause: cause})
}

// proposeAsPrimary proposes a command in the guest's current generation, as long as this host is its primary.
func (a *Agent) proposeAsPrimary(ctx context.Context, c core.Command) error {
	name := c.Domain
	ctx, cancel := context.WithTimeoutCause(ctx, controlRetryTime,
		apiv1.Failure(apiv1.CodeUnreachable, "see hamgr status", "%s cannot reach the managers", a.node.Name))
	defer cancel()
	if err := a.up(ctx); err != nil {
		return err
	}
	return wait.Poll(ctx, node.Pause, func() (bool, error) {
		p := a.node.Cluster.State().Protections[name]
		if p.Primary != a.node.Name {
			return false, apiv1.Failure(apiv1.CodeConflict, "try again", "%s is no longer on %s", name, a.node.Name)
		}
		c.Generation = p.Generation
		err := a.node.Propose(ctx, c)
		if core.Refused(err) && !errors.Is(err, core.ErrStaleGeneration) {
			return false, err
		}
		return err == nil, nil
	})
}

// Power records a request to stop or reboot a protected guest on this host. The guest's job carries it out.
func (a *Agent) Power(ctx context.Context, name string, reboot bool, user string, q apiv1.PowerRequest) error {
	r := core.Power{Time: time.Now().UTC(), Reboot: reboot, Force: q.Force}
	c := core.Command{Kind: core.StopRequested, Domain: name, Cause: "asked by " + user}
	if reboot {
		c.Kind = core.RebootRequested
	}
	if q.Force {
		c.Cause = "forced, " + c.Cause
	}
	if a.node.Cluster.State().Knows(core.Rebooted) {
		c.Power = &r
	}
	if err := a.canComeBack(ctx, name, reboot); err != nil {
		return err
	}
	if err := a.proposeAsPrimary(ctx, c); err != nil {
		return err
	}
	if job := a.job(name); job != nil && !reboot {
		job.ExpectStop()
	}
	if c.Power == nil { // During an upgrade, the cluster cannot keep the request.
		return guestwatch.PressPower(ctx, a.node.Libvirt, name, r)
	}
	return a.awaitPress(ctx, name, r)
}

// awaitPress waits briefly until the guest has received a request, and withdraws the request if libvirt refuses it. A
// request that takes longer, as with a slow guest agent, stays pending.
func (a *Agent) awaitPress(ctx context.Context, name string, r core.Power) (err error) {
	wait.Within(ctx, controlRetryTime, node.Pause, func() (pressed bool) {
		if job := a.job(name); job != nil {
			pressed, err = job.PowerPressed(r)
		}
		now := a.node.Cluster.State().Protections[name].Power
		if now.Is(r) && now.Done {
			pressed, err = true, nil
		}
		return pressed
	})
	if err == nil {
		return nil
	}
	c := core.Command{Kind: core.PowerAbandoned, Domain: name, Power: &r, Cause: err.Error()}
	if a.proposeAsPrimary(ctx, c) != nil {
		return nil // The request is still pending, for example on the guest's next host.
	}
	return err
}

// canComeBack refuses a guest that libvirt would stop instead of rebooting it, or forget when it stops.
func (a *Agent) canComeBack(ctx context.Context, name string, reboot bool) error {
	host, err := a.connection(ctx)
	if err != nil {
		return err
	}
	if reboot {
		info, err := host.Inspect(ctx, name)
		if err == nil && (info.Domain.OnReboot == "destroy" || info.Domain.OnReboot == "preserve") {
			return apiv1.Failure(apiv1.CodeRefused, "use hamgr stop and hamgr start",
				"%s would stop instead of rebooting, because its on_reboot setting is %s", name, info.Domain.OnReboot)
		}
		return err
	}
	text, err := host.PersistentDefinition(ctx, name)
	if err == nil && text == "" {
		return apiv1.Failure(apiv1.CodeRefused, "make it persistent with virsh define, or stop it with virsh on "+a.node.Name,
			"%s is a transient domain, so it could not be started again", name)
	}
	return err
}

// Console opens or uses the console of a protected guest on this host.
func (a *Agent) Console(ctx context.Context, name, user string, q apiv1.ConsoleRequest) (c apiv1.Console, err error) {
	c = apiv1.Console{ID: q.ID, Node: a.node.Name}
	if q.ID != "" {
		c.Output, err = a.node.Consoles.Exchange(ctx, name, q)
		return c, err
	}
	if err := a.up(ctx); err != nil {
		return c, err
	}
	device, err := console.Open(ctx, a.node.Libvirt, name, q.VNC)
	if err != nil {
		return c, err
	}
	if c.ID, err = a.node.Consoles.Start(a.ctx, name, user, device, !q.VNC); err != nil {
		return c, err
	}
	which := "serial console"
	if q.VNC {
		which = "display"
	}
	if err := a.logAction(ctx, name, core.ConsoleOpened, which+", asked by "+user); err != nil {
		_, _ = a.node.Consoles.Exchange(ctx, name, apiv1.ConsoleRequest{ID: c.ID, Close: true})
		return apiv1.Console{}, err
	}
	return c, nil
}
