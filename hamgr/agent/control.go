package agent

import (
	"context"
	"errors"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/internal/console"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// controlRetryTime limits the retries of an operator's action on a guest.
const controlRetryTime = 5 * time.Second

// logAction records an operator's action before it happens. The managers accept that only in the current generation,
// which proves that the domain on this host is the guest, and not its replica or an old copy.
func (a *Agent) logAction(ctx context.Context, name string, kind core.Kind, cause string) error {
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
		err := a.node.Propose(ctx, core.Command{Kind: kind, Domain: name, Generation: p.Generation, Cause: cause})
		if core.Refused(err) && !errors.Is(err, core.ErrStaleGeneration) {
			return false, err
		}
		return err == nil, nil
	})
}

// Power stops or reboots a protected guest on this host.
func (a *Agent) Power(ctx context.Context, name string, reboot bool, user string, q apiv1.PowerRequest) error {
	kind, cause, act := core.StopRequested, "asked by "+user, (*virt.Host).Shutdown
	switch {
	case reboot && q.Force:
		kind, cause, act = core.RebootRequested, "forced, "+cause, (*virt.Host).Reset
	case reboot:
		kind, act = core.RebootRequested, (*virt.Host).Reboot
	case q.Force:
		cause, act = "forced, "+cause, (*virt.Host).Destroy
	}
	if !reboot {
		if err := a.canStartAgain(ctx, name); err != nil {
			return err
		}
	}
	if err := a.logAction(ctx, name, kind, cause); err != nil {
		return err
	}
	if job := a.job(name); job != nil && !reboot {
		job.ExpectStop()
	}
	var err error
	wait.Within(ctx, controlRetryTime, node.Pause, func() bool { // libvirt refuses during a checkpoint's pause.
		err = act(a.node.Libvirt, ctx, name)
		return !virt.HasCode(err, libvirt.ERR_OPERATION_INVALID)
	})
	if why := virt.PauseReason(name); err != nil && why != "" && !q.Force {
		return apiv1.Failure(apiv1.CodeConflict, "resume it, or use --force", "%s is paused (%s)", name, why)
	}
	return err
}

// canStartAgain refuses a guest that libvirt would forget when it stops.
func (a *Agent) canStartAgain(ctx context.Context, name string) error {
	host, err := a.connection(ctx)
	if err != nil {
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
		c.Output, err = a.consoles.Exchange(ctx, name, q)
		return c, err
	}
	if err := a.up(ctx); err != nil {
		return c, err
	}
	device, err := console.Open(ctx, a.node.Libvirt, name, q.VNC)
	if err != nil {
		return c, err
	}
	if c.ID, err = a.consoles.Start(a.ctx, name, user, device, !q.VNC); err != nil {
		return c, err
	}
	which := "serial console"
	if q.VNC {
		which = "display"
	}
	if err := a.logAction(ctx, name, core.ConsoleOpened, which+", asked by "+user); err != nil {
		_, _ = a.consoles.Exchange(ctx, name, apiv1.ConsoleRequest{ID: c.ID, Close: true})
		return apiv1.Console{}, err
	}
	return c, nil
}
