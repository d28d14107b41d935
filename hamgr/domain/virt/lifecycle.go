package virt

import (
	"context"
	"errors"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/wait"
)

// Destroy stops a domain immediately, like a power cut. It also works while the QEMU hangs. Errors: ErrNoDomain.
func (h *Host) Destroy(ctx context.Context, name string) error {
	return h.withDomainUnlocked(ctx, name, "destroy", (*libvirt.Domain).Destroy)
}

// DestroyIf destroys a domain if matches returns true for it. A domain that has already stopped is not an error.
func (h *Host) DestroyIf(ctx context.Context, name string, matches func(*libvirt.Domain) (bool, error)) error {
	err := h.withDomainUnlocked(ctx, name, "destroy", func(d *libvirt.Domain) error {
		if ok, err := matches(d); err != nil || !ok {
			return err
		}
		return d.Destroy()
	})
	gone := errors.Is(err, ErrNoDomain) || HasCode(err, libvirt.ERR_NO_DOMAIN)
	if gone || HasCode(err, libvirt.ERR_OPERATION_INVALID) { // The latter means that it is not active.
		return nil
	}
	return err
}

// Resume resumes a paused domain. Errors: ErrNoDomain.
func (h *Host) Resume(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "resume", (*libvirt.Domain).Resume)
}

// Suspend pauses a guest as virsh suspend does, and returns when QEMU has confirmed it. It may have to retry: after a
// checkpoint, libvirt briefly believes that the guest is still paused, and ignores the request. Errors: ErrNoDomain.
func (h *Host) Suspend(ctx context.Context, name string) error {
	isRunning := func() (bool, error) {
		state, err := h.RunState(ctx, name)
		return state == "running", err
	}
	return pauseUntilStopped(ctx, isRunning, func() error {
		return h.WithDomain(ctx, name, "suspend", (*libvirt.Domain).Suspend)
	})
}

// pauseUntilStopped calls pause until isRunning returns false. It checks immediately after each call, so that it does
// not pause a guest again that a user has resumed a moment later.
func pauseUntilStopped(ctx context.Context, isRunning func() (bool, error), pause func() error) error {
	return wait.Poll(ctx, PollInterval, func() (bool, error) {
		if running, err := isRunning(); err != nil || !running {
			return true, err
		}
		if err := pause(); err != nil {
			return false, err
		}
		running, err := isRunning()
		return !running, err
	})
}

const resetTimeout = 30 * time.Second

// Reset acts like the machine's reset button. The guest reboots within the same QEMU, so it stays protected.
func (h *Host) Reset(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	return h.WithDomain(ctx, name, "reset", func(d *libvirt.Domain) error { return d.Reset(0) })
}

// Reboot asks the guest's operating system to reboot. Errors: ErrNoDomain.
func (h *Host) Reboot(ctx context.Context, name string) error {
	return h.askGuest(ctx, name, func(d *libvirt.Domain) error { return d.Reboot(0) })
}

// Shutdown acts like the machine's power button. It first sets on_poweroff to "destroy" for the current run, so that
// libvirt does not boot the guest again. StayOn undoes that. Errors: ErrNoDomain.
func (h *Host) Shutdown(ctx context.Context, name string) error {
	err := h.WithDomain(ctx, name, "set on_poweroff of", func(d *libvirt.Domain) error {
		return setOnPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_DESTROY)
	})
	if err != nil {
		return err
	}

	if !shutdownSlots.TryAcquire(1) { // The agents of other guests are slow, and the button needs no agent.
		return h.WithDomain(ctx, name, "shut down", func(d *libvirt.Domain) error {
			return d.ShutdownFlags(libvirt.DOMAIN_SHUTDOWN_ACPI_POWER_BTN)
		})
	}
	shutdownSlots.Release(1)
	return h.askGuest(ctx, name, (*libvirt.Domain).Shutdown)
}

// agentShutdownTimeout is how long libvirt waits for a guest to shut down after it has asked the guest's agent.
const agentShutdownTimeout = time.Minute

// askGuest runs a request that libvirt passes to the guest's agent, if there is one. Other calls to the guest's QEMU
// do not wait for it.
func (h *Host) askGuest(ctx context.Context, name string, request func(*libvirt.Domain) error) error {
	_, err := callAgent(ctx, h, name, shutdownSlots, agentShutdownTimeout+callTimeout,
		func(d *libvirt.Domain) (any, error) { return nil, request(d) })
	return err
}

// StayOn cancels the effect of Shutdown on a guest that has not shut down: it restores on_poweroff from the definition.
func (h *Host) StayOn(ctx context.Context, name string) error {
	return h.WithDomain(ctx, name, "restore on_poweroff of", func(d *libvirt.Domain) error {
		if def, err := ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE); err != nil || def.OnPoweroff != "restart" {
			return err
		}
		return setOnPoweroff(d, libvirt.DOMAIN_LIFECYCLE_ACTION_RESTART)
	})
}

func setOnPoweroff(d *libvirt.Domain, action libvirt.DomainLifecycleAction) error {
	return d.SetLifecycleAction(libvirt.DOMAIN_LIFECYCLE_POWEROFF, action, uint32(libvirt.DOMAIN_AFFECT_LIVE))
}
