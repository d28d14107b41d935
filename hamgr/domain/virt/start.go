package virt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// StartDomain starts a defined domain. before, if not nil, runs first in the same turn.
func (h *Host) StartDomain(ctx context.Context, name string, how libvirt.DomainCreateFlags, before func(*libvirt.Domain) error) error {
	end, err := h.calls.mayStart(ctx)
	if err != nil {
		return err
	}
	defer end()
	return h.WithDomain(ctx, name, "start", func(d *libvirt.Domain) error {
		if before != nil {
			if err := before(d); err != nil {
				return err
			}
		}
		return d.CreateWithFlags(how)
	})
}

// CreatePaused starts a domain that does not run yet, paused. libvirtd may be restarted when it has just done so, and could not say it.
func (h *Host) CreatePaused(ctx context.Context, name, token, xml string) error {
	end, err := h.calls.mayStart(ctx)
	if err != nil {
		return err
	}
	defer end()
	tried := false
	return h.lend(always, func(c *libvirt.Connect) error {
		if tried && isStarted(c, name, token) {
			return nil
		}
		tried = true
		d, err := c.DomainCreateXML(xml, libvirt.DOMAIN_START_PAUSED)
		if err != nil {
			return err
		}
		return d.Free()
	})
}

// isStarted says that libvirtd has started a domain before it was restarted. While it finds its domains again, it may still end one that it had not started to the end.
func isStarted(c *libvirt.Connect, name, token string) bool {
	for end := time.Now().Add(foundAgain); time.Now().Before(end); time.Sleep(PollInterval) {
		marked := false
		_ = WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			m, err := LiveMark(d)
			marked = err == nil && m != nil && m.Token == token
			return err
		})
		if !marked {
			return false
		}
		if ProcessAlive(QEMUPID(name)) {
			return true
		}
	}
	return false
}

// foundAgain is how long libvirtd may take for that.
const foundAgain = 5 * time.Second

// StartPrepared starts a defined domain, and lets it run only once prepare has seen to its taps: it hears and says nothing before. One that
// could not be prepared never ran, and is off again. Errors: ErrNoDomain; ErrBusy; libvirt's own.
func (h *Host) StartPrepared(ctx context.Context, name string, prepare func(Info) error) error {
	here, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := h.CheckNameFree(ctx, here.Domain); err != nil {
		return err
	}
	if err := h.StartDomain(ctx, name, libvirt.DOMAIN_START_PAUSED, nil); err != nil {
		return err
	}
	here, err = h.Inspect(ctx, name)
	if err == nil {
		err = prepare(here)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s was not resumed: %w", name, err), h.Destroy(context.WithoutCancel(ctx), name))
	}
	return h.Resume(ctx, name)
}

// ErrBusy: this host has a domain of the standby's name that is not a standby of hamgr's.
var ErrBusy = errors.New("a domain with that name already exists here")

// pollEvery is the interval at which the state of a QEMU is polled while waiting for a change.
const PollInterval = 5 * time.Millisecond

// CheckNameFree refuses where a domain of that name is the user's and active, or another one.
func (h *Host) CheckNameFree(ctx context.Context, def *libvirtxml.Domain) error {
	switch here, err := h.Inspect(ctx, def.Name); {
	case errors.Is(err, ErrNoDomain):
		return nil
	case err != nil:
		return err
	case here.UUID != def.UUID:
		return fmt.Errorf("%w: %s has UUID %s instead of %s; rename one of them", ErrBusy, def.Name, here.UUID, def.UUID)
	case here.State != "shut off" && here.State != "crashed":
		return fmt.Errorf("%w: %s is %s; stop it", ErrBusy, def.Name, here.State)
	}
	return nil
}
