package definition

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// Start defines and starts a domain that is not active here. What hamgr changed in the XML
// of a standby is changed back. Errors: ErrBusy; libvirt's own.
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
	if err := ejectMissing(ctx, h, def.Name); err != nil {
		return err
	}
	return ColdBoot(ctx, h, def.Name)
}

// ColdBoot boots a defined domain instead of resuming a managed save image, which would be outdated.
func ColdBoot(ctx context.Context, h *virt.Host, name string) error {
	return h.StartDomain(ctx, name, libvirt.DOMAIN_START_FORCE_BOOT, func(d *libvirt.Domain) error { return PreserveSavedMemory(h, d) })
}

// StartDefined starts a domain that ran here last from the definition that libvirt has here, if that names the disks in
// dir; "": any. If its memory was saved when the host was shut down, it goes on with that: Settle removes any older one.
// Errors: ErrNoDomain; ErrBusy; libvirt's own.
func StartDefined(ctx context.Context, h *virt.Host, name, dir string) error {
	here, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if dir != "" && !image.HasDiskIn(here.Domain, dir) {
		return fmt.Errorf("the definition of %s points to outdated disks; its newest disks are in %s: correct the paths with virsh edit %s, then start it", name, dir, shell.Arg(name))
	}
	if err := h.CheckNameFree(ctx, here.Domain); err != nil {
		return err
	}
	if err := ejectMissing(ctx, h, name); err != nil {
		return err
	}
	return h.StartDomain(ctx, name, libvirt.DOMAIN_NONE, nil)
}

// ejectMissing is withoutMissing for a guest that is about to be started from its definition here.
func ejectMissing(ctx context.Context, h *virt.Host, name string) error {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil || !image.EjectMissing(t) {
		return err
	}
	h.Log.Warn("the image in the guest's CD drive is missing on this host; starting the guest without it", "domain", name)
	return h.Redefine(ctx, name, text, t.String())
}
