package definition

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// Start defines a guest from XML and boots it. Errors: virt.ErrBusy.
func Start(ctx context.Context, h *virt.Host, xml string) error {
	def, err := guestxml.Parse(xml)
	if err != nil {
		return err
	}
	if err := h.CheckNameFree(ctx, def); err != nil {
		return err
	}
	if err := h.Define(ctx, xml); err != nil {
		return err
	}
	h.RepairTuning(ctx, def.Name)
	return withoutMissingMedia(ctx, h, def.Name, func() error { return ColdBoot(ctx, h, def.Name) })
}

// ColdBoot boots a defined domain. It does not resume from saved memory (virsh managedsave), which would be outdated.
func ColdBoot(ctx context.Context, h *virt.Host, name string) error {
	return whileLent(ctx, h, name, image.LendFor, func() error {
		return h.StartDomain(ctx, name, libvirt.DOMAIN_START_FORCE_BOOT, func(d *libvirt.Domain) error {
			return PreserveSavedMemory(h, d)
		})
	})
}

// whileLent calls start while the images below a guest's overlays have their names. It does not wait for them to be set aside
// again, because the guest is booting, and its caller has yet to connect it.
func whileLent(
	ctx context.Context, h *virt.Host, name string,
	lend func(context.Context, *virt.Host, string) (*image.Loan, error), start func() error,
) error {
	loan, err := lend(ctx, h, name)
	if err != nil {
		return err
	}
	defer func() { go loan.End(ctx) }()
	return start()
}

// StartDefined starts a guest that last ran on this host, from its existing definition. If newestDir is not empty, the
// definition must pass checkUsesNewest. If libvirt saved the guest's memory when the host shut down, the guest
// resumes from it; MakePersistent has removed any older saved memory. Errors: virt.ErrNoDomain, virt.ErrBusy.
func StartDefined(ctx context.Context, h *virt.Host, name, newestDir string) error {
	info, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := checkUsesNewest(ctx, h, info, newestDir); err != nil {
		return err
	}
	if err := h.CheckNameFree(ctx, info.Domain); err != nil {
		return err
	}
	h.RepairTuning(ctx, name)
	err = whileLent(ctx, h, name, image.LendToResume, func() error {
		return withoutMissingMedia(ctx, h, name, func() error { return h.StartDomain(ctx, name, libvirt.DOMAIN_NONE, nil) })
	})
	return withSavedMemoryAdvice(ctx, h, name, err)
}

// withSavedMemoryAdvice explains a failed start of a guest with saved memory, which libvirt would try to resume at every
// start. Only the owner may give that memory up. The advice comes first, because a long cause is shortened.
func withSavedMemoryAdvice(ctx context.Context, h *virt.Host, name string, failure error) error {
	if failure == nil {
		return nil
	}
	var saved bool
	err := h.WithDomain(ctx, name, "inspect", func(d *libvirt.Domain) (err error) {
		saved, err = d.HasManagedSaveImage(0)
		return err
	})
	if err != nil || !saved {
		return failure
	}
	return fmt.Errorf("%s (to boot without it, and lose unsaved work, "+
		"run virsh managedsave-remove %s on its host, and start it again): %w", core.NotResumed, shell.Arg(name), failure)
}

// checkUsesNewest returns an error unless newestDir is empty, contains one of the guest's disks, or has only disks that
// were removed from the guest.
func checkUsesNewest(ctx context.Context, h *virt.Host, guest virt.Info, newestDir string) error {
	if newestDir == "" {
		return nil
	}
	resolved, err := image.Resolved(ctx, h, guest.Domain)
	if image.HasDiskIn(resolved, newestDir) { // Any error concerns another disk, and libvirt will report it.
		return nil
	}
	if err != nil {
		return err
	}
	if keeps, err := image.KeepsLastDisks(ctx, h, resolved, newestDir); keeps || err != nil {
		return err
	}
	return fmt.Errorf("the definition of %s points to outdated disks; its newest disks are in %s: "+
		"correct the paths with virsh edit %s, then start it", guest.Name, newestDir, shell.Arg(guest.Name))
}

// withoutMissingMedia applies image.EjectAbsent to a guest's persistent definition, and calls start. If that fails, it
// inserts the media again, because the guest's storage may merely be late after a boot of the host.
func withoutMissingMedia(ctx context.Context, h *virt.Host, name string, start func() error) error {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return err
	}
	if !image.EjectAbsent(ctx, h, t) {
		return start()
	}
	h.Log.Warn("the image in the guest's CD drive is missing on this host; starting the guest without it",
		"domain", name)
	if err := h.Redefine(ctx, name, text, t.String()); err != nil {
		return err
	}
	emptied, _, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return err
	}
	if err := start(); err != nil {
		return errors.Join(err, h.Redefine(ctx, name, emptied, text))
	}
	return nil
}
