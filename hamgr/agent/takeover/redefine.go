package takeover

import (
	"context"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// redefine carries out a repair. An existing definition is replaced last, so that an interrupted repair is found again.
func redefine(
	ctx context.Context, n *node.Node, p core.Protection, c promotedCopy, repair protocol.Repair, defined bool,
) error {
	h := n.Libvirt
	if !defined { // Without a definition, the firmware's files could be mistaken for leftovers and removed.
		t, err := c.previousDefinition(ctx)
		if err != nil {
			return err
		}
		image.UseOwnersNames(h, t)
		if err := h.Define(ctx, t.String()); err != nil {
			return err
		}
	}

	// The reconciler also removes the label, and could otherwise change the definition between reading and replacing
	// it.
	if err := h.LabelDefinition(ctx, p.Domain, false); err != nil {
		return err
	}
	old, t, err := h.ReadDefinition(ctx, p.Domain)
	if err != nil {
		return err
	}
	if repair == protocol.RepairAll {
		t, err = c.previousDefinition(ctx)
	} else {
		err = c.attachDisks(ctx, t)
	}
	if err != nil {
		return err
	}
	image.UseOwnersNames(h, t)
	if p.Mode == core.Checkpoint { // The guest may have told others of a state that its disks lack.
		t.RenewGenerationID()
	}

	if err := discardSavedMemory(ctx, h, p.Domain); err != nil {
		return err
	}
	if err := c.prepareFiles(ctx, h, t); err != nil {
		return err
	}
	if err := h.Redefine(ctx, p.Domain, old, t.String()); err != nil {
		return err
	}

	if repair != protocol.RepairAll {
		return nil
	}
	if err := definition.InstallNext(ctx, h, *c.hello); err != nil {
		n.Log.Warn("the changes for the guest's next start could not be applied", "domain", p.Domain, "err", err)
	}
	return nil
}

// preserveSavedMemory needs libvirt's own directory, so tests replace it.
var preserveSavedMemory = definition.PreserveSavedMemory

// discardSavedMemory sets aside the memory that libvirt saved during the guest's earlier stay. A start would otherwise
// resume it, with the outdated disks.
func discardSavedMemory(ctx context.Context, h *virt.Host, name string) error {
	return h.WithDomain(ctx, name, "discard the saved memory of", func(d *libvirt.Domain) error {
		if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
			return err
		}
		if err := preserveSavedMemory(h, d); err != nil {
			return err
		}
		return d.ManagedSaveRemove(0)
	})
}

// prepareFiles gives the images to QEMU's user, and installs the UEFI variables and the TPM state that belong to them.
// A copy without a description has completed that step.
func (c promotedCopy) prepareFiles(ctx context.Context, h *virt.Host, t guestxml.Tree) error {
	if c.hello == nil {
		return nil
	}
	d, err := t.Domain()
	if err != nil {
		return err
	}

	var paths []string
	for _, disk := range c.disks {
		paths = append(paths, storage.DataOf(disk.Path))
	}
	if err := h.ChownToQEMU(ctx, d, paths); err != nil {
		return err
	}

	firmware := c.hello.Firmware
	if firmware == nil {
		firmware, _ = c.hello.BootFirmware.Unpack() // A boot with older firmware state is better than none.
	}
	switch {
	case firmware != nil:
		return definition.InstallFirmware(ctx, h, d, *firmware)
	case len(c.firmware) > 0:
		return definition.InstallFirmwareFiles(ctx, h, d, c.firmware)
	}
	return nil
}
