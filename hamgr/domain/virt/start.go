package virt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/internal/wait"
)

// This file starts domains. The number of concurrent starts is limited; see maxStarts. A Mark is hamgr's element in a
// domain's metadata, and its token is a random string that identifies one start.

// ErrBusy means that a domain cannot be started here, because an active domain or a different guest has its name.
var ErrBusy = errors.New("a domain with that name already exists here")

// CheckNameFree returns ErrBusy if this host has a domain with def's name that is active or has another UUID.
func (h *Host) CheckNameFree(ctx context.Context, def *libvirtxml.Domain) error {
	here, err := h.Inspect(ctx, def.Name)
	switch {
	case errors.Is(err, ErrNoDomain):
		return nil
	case err != nil:
		return err
	case here.UUID != def.UUID:
		return fmt.Errorf("%w: %s has UUID %s instead of %s; rename one of them",
			ErrBusy, def.Name, here.UUID, def.UUID)
	case here.State != stateOff && here.State != stateCrashed:
		return fmt.Errorf("%w: %s is %s; stop it", ErrBusy, def.Name, here.State)
	}
	return nil
}

// StartDomain starts a defined domain. If before is not nil, it runs immediately before the start, and an error from it
// prevents the start. The error is only the cause, because callers report which guest failed to start, and where.
//
// Once StartDomain has returned, it no longer asks libvirt for the start. If it has asked already, see AbandonStart.
func (h *Host) StartDomain(ctx context.Context, name string, flags libvirt.DomainCreateFlags,
	before func(*libvirt.Domain) error,
) error {
	release, err := h.pool.acquireStart(ctx)
	if err != nil {
		return err
	}
	defer release()
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	return h.withDomainLong(ctx, name, "start", qemuProgress(name), func(d *libvirt.Domain) error {
		over := make(chan struct{})
		h.pool.pendingStarts.Store(name, over)
		defer close(over)
		defer h.pool.pendingStarts.Delete(name)

		if before != nil {
			if err := before(d); err != nil {
				return err
			}
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return d.CreateWithFlags(flags)
	})
}

// abandonInterval is how often AbandonStart looks for a QEMU. libvirt needs longer to set one up.
const abandonInterval = 20 * time.Millisecond

// AbandonStart keeps a StartDomain that has timed out from running its guest later. libvirt cannot cancel a start, so
// a goroutine waits for the QEMU and calls AbortStart. It ends with libvirt's call, and never kills a running guest.
//
// Starting every guest paused would need no such goroutine, but the guest would stay paused if this process died.
func (h *Host) AbandonStart(name string) { h.abandonStart(name, h.AbortStart) }

func (h *Host) abandonStart(name string, abort func(context.Context, string) error) {
	pending, _ := h.pool.pendingStarts.LoadAndDelete(name)
	over, found := pending.(chan struct{})
	if !found {
		return
	}
	go func() {
		for !wait.IsClosed(over) && abort(context.Background(), name) != nil {
			time.Sleep(abandonInterval)
		}
	}()
}

// AbortStart kills a QEMU that libvirt is still starting, and that has therefore not run its guest. libvirt records a
// failed start, whereas Destroy would count as a user's request. AbortStart fails if the domain is in any other state.
func (h *Host) AbortStart(ctx context.Context, name string) error {
	op := "abort the start of " + name
	return killIfStarting(QEMUPID(name), func() (domainState, error) {
		return Bounded(ctx, op, func() (domainState, error) { return runOnDomain(h, name, op, alwaysRetry, stateOf) })
	})
}

func killIfStarting(pid int, state func() (domainState, error)) error {
	if pid <= 0 {
		return errors.New("the domain has no QEMU")
	}
	qemu, err := os.FindProcess(pid) // The handle stays with this process if its PID is reused.
	if err != nil {
		return err
	}
	defer func() { _ = qemu.Release() }()

	switch s, err := state(); {
	case err != nil:
		return err
	case !s.pausedFor(libvirt.DOMAIN_PAUSED_STARTING_UP):
		return errors.New("the domain is not starting")
	}
	return qemu.Kill()
}

// WhileStarting is WithConnection for an f that starts the QEMU of the given domain, and may take as long as StartDomain.
func (h *Host) WhileStarting(ctx context.Context, name, op string, f func(*libvirt.Connect) error) error {
	return patientCall(ctx, op, StartTimeout, qemuProgress(name), func() error {
		return describeBare(op, h.WithConnectionUnbounded(f))
	})
}

// StartPrepared starts a defined domain paused, calls prepare to set up its taps, and then resumes it. The guest
// neither sends nor receives anything before that. If prepare fails, the domain is destroyed without having run.
// Errors: ErrNoDomain, ErrBusy.
func (h *Host) StartPrepared(ctx context.Context, name string, prepare func(Info) error) error {
	info, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := h.CheckNameFree(ctx, info.Domain); err != nil {
		return err
	}
	h.RepairTuning(ctx, name)
	if err := h.StartDomain(ctx, name, libvirt.DOMAIN_START_PAUSED, nil); err != nil {
		return err
	}

	inspectAndPrepare := func() error {
		started, err := h.Inspect(ctx, name)
		if err != nil {
			return err
		}
		return prepare(started)
	}
	if err := inspectAndPrepare(); err != nil {
		return errors.Join(fmt.Errorf("%s was not resumed: %w", name, err), h.Destroy(context.WithoutCancel(ctx), name))
	}
	return h.Resume(ctx, name)
}

// CreatePaused starts a paused domain from XML that has a Mark with the given token. libvirtd may restart after it has
// started the domain but before it has replied. The token then identifies the domain, so that it is not started twice.
// ctx limits only the wait for other starts.
func (h *Host) CreatePaused(ctx context.Context, name, token, xml string) error {
	release, err := h.pool.acquireStart(ctx)
	if err != nil {
		return err
	}
	defer release()
	retrying := false
	return h.pool.use(alwaysRetry, func(c *libvirt.Connect) error {
		if retrying && survivedRestart(c, name, token) {
			return nil
		}
		retrying = true
		d, err := c.DomainCreateXML(xml, libvirt.DOMAIN_START_PAUSED)
		if err != nil {
			return err
		}
		return d.Free()
	})
}

// reattachTimeout is how long a restarted libvirtd may take to reattach to its domains.
const reattachTimeout = 5 * time.Second

// survivedRestart reports whether the domain with the token is running after a restart of libvirtd. While libvirtd
// reattaches, it still lists a half-started domain that it is about to remove, so this waits for either outcome.
func survivedRestart(c *libvirt.Connect, name, token string) bool {
	for deadline := time.Now().Add(reattachTimeout); time.Now().Before(deadline); time.Sleep(PollInterval) {
		var mark *Mark
		err := WithNamedDomain(c, name, func(d *libvirt.Domain) (err error) {
			mark, err = LiveMark(d)
			return err
		})
		if err != nil || mark == nil || mark.Token != token {
			return false
		}
		if ProcessAlive(QEMUPID(name)) {
			return true
		}
	}
	return false
}
