package standby

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// ErrNotDefined means that Boot has failed before it asked libvirt to start the guest.
var ErrNotDefined = errors.New("failed to define the guest")

// Boot defines another host's guest with the replica's disks, and boots it. It returns the guest's interfaces, or nil
// if libvirt does not report them in time. The guest is never started paused, because it would stay so if the daemon
// died.
//
// After any error except virt.ErrBusy and ErrNotDefined, the caller must call EndBooted.
func Boot(ctx context.Context, h *virt.Host, spec Spec) ([]virt.NIC, error) {
	d, isNew, err := defineForBoot(ctx, h, spec)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotDefined, err)
	}

	err = definition.ColdBoot(ctx, h, d.Name)
	if virt.HasCode(err, libvirt.ERR_OPERATION_INVALID) { // Somebody else has just started it.
		return nil, fmt.Errorf("%w: %w", virt.ErrBusy, err)
	}
	if err != nil {
		return nil, explainStartError(err)
	}

	// The record lets hamgr undefine the domain after the guest has left this host. If it cannot be written, an unused
	// definition is left behind, which is no reason to fail the boot.
	_ = h.WithDomain(ctx, d.Name, "record the definition of", func(started *libvirt.Domain) error {
		return definition.RecordDomain(h, started, isNew)
	})

	var info virt.Info
	inspected := func() bool {
		info, err = h.Inspect(ctx, d.Name)
		return err == nil
	}
	if wait.Until(ctx, virt.PollInterval, inspected) != nil {
		return nil, nil
	}
	return append([]virt.NIC{}, info.NICs...), nil // not nil even without interfaces, because nil means unknown
}

// Define is Boot for a guest that is to stay off. Errors: virt.ErrBusy.
func Define(ctx context.Context, h *virt.Host, spec Spec) error {
	d, err := guestxml.Parse(spec.XML)
	if err != nil {
		return err
	}
	if here, err := h.Inspect(ctx, d.Name); err == nil && !here.IsOff() { // defineForBoot reports an error.
		return fmt.Errorf("%w: %s is running here", virt.ErrBusy, d.Name)
	}
	_, isNew, err := defineForBoot(ctx, h, spec)
	if err != nil {
		return err
	}
	return definition.Arrived(ctx, h, d.Name, isNew)
}

// defineForBoot prepares the replica's disks and defines the guest. isNew means that libvirt did not know it before.
func defineForBoot(ctx context.Context, h *virt.Host, spec Spec) (d *libvirtxml.Domain, isNew bool, err error) {
	t, err := bootTree(ctx, h, spec)
	if err != nil {
		return nil, false, err
	}
	image.UseOwnersNames(h, t)
	d, text, err := render(t, nil)
	if err != nil {
		return nil, false, err
	}
	if err := prepareDisks(ctx, h, d, spec); err != nil {
		return nil, false, err
	}

	_, err = h.Inspect(ctx, d.Name)
	isNew = errors.Is(err, virt.ErrNoDomain)
	if err != nil && !isNew {
		return nil, false, err
	}
	return d, isNew, defineWithFirmware(ctx, h, d, text, spec, isNew)
}

// defineWithFirmware stores a guest's definition and its firmware state, in an order that lets the agent notice a power
// cut in between. An existing definition is replaced last, and stays outdated until then. A new one comes first,
// because the firmware's files need a definition, and their absence then shows the interruption.
func defineWithFirmware(
	ctx context.Context, h *virt.Host, d *libvirtxml.Domain, text string, spec Spec, isNew bool,
) error {
	if isNew {
		if err := h.Define(ctx, text); err != nil {
			return err
		}
		return installFirmware(ctx, h, d, spec)
	}

	if err := installFirmware(ctx, h, d, spec); err != nil {
		return err
	}
	return h.Define(ctx, text)
}

// installFirmware puts the guest's UEFI variables and TPM state where libvirt expects them. It takes them from
// spec.Firmware, or from the replicated files in spec.Beside.
//
// Both are empty if the guest has no such state, or if it was protected with memory checkpoints. Those carry the state
// in QEMU's device state, which is lost when the guest has to be booted.
func installFirmware(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, spec Spec) error {
	switch {
	case spec.Firmware != nil:
		return definition.InstallFirmware(ctx, h, d, *spec.Firmware)
	case len(spec.Beside) > 0:
		return definition.InstallFirmwareFiles(ctx, h, d, spec.Beside)
	}
	return nil
}

// bootTree returns the user's definition of a guest, with the replica's disks and without the media that this host
// lacks. Its tuning is adapted to this host.
func bootTree(ctx context.Context, h *virt.Host, spec Spec) (guestxml.Tree, error) {
	t, err := virt.UserTree(spec.XML)
	if err != nil {
		return t, err
	}
	t.RemoveAttr("id")
	image.EjectAbsent(ctx, h, t)
	h.FitTuning(ctx, t)
	return t, useReplicas(ctx, t, spec)
}

// EndBooted cleans up after a Boot that failed or timed out. It destroys the named domain if it has the given UUID, and
// waits for a start that is still in progress. It keeps the definition.
func EndBooted(ctx context.Context, h *virt.Host, name, uuid string) error {
	return h.DestroyIf(ctx, name, func(d *libvirt.Domain) (bool, error) {
		id, err := d.GetUUIDString()
		return id == uuid, err
	})
}
