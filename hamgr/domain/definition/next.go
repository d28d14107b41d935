package definition

import (
	"context"
	"fmt"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// A guest has two definitions: that of its current run, and that of its next start, which virsh edit and --config
// change. A replica is made from the first. This file installs the second on the host that has taken the guest over.

// InstallNext replaces the definition of a guest that has just arrived with hello.NextXML, if there is one. The guest
// must already be defined with this host's disks, and keeps that definition if libvirt rejects the new one.
//
// A writable disk that has no replica and is not on shared storage is left out, because its path may lead to somebody
// else's data on this host. The error names such disks, and the other changes are applied.
func InstallNext(ctx context.Context, h *virt.Host, hello wire.Hello) error {
	if hello.NextXML == "" {
		return nil
	}
	// The agent also removes the label, and could otherwise change the definition between reading and replacing it.
	if err := h.LabelDefinition(ctx, hello.Domain, false); err != nil {
		return err
	}

	text, local, err := h.ReadDefinition(ctx, hello.Domain)
	if err != nil {
		return err
	}
	next, unreplicated, err := mergeNext(hello, local)
	if err != nil {
		return err
	}
	leftOut := leaveOutUnavailable(ctx, h, hello.Domain, unreplicated)

	if err := h.Redefine(ctx, hello.Domain, text, next.String()); err != nil {
		return err
	}
	if text, err = h.PersistentDefinition(ctx, hello.Domain); err == nil {
		RecordReplicated(h, hello.UUID, text)
	}
	if len(leftOut) > 0 {
		return fmt.Errorf("only disks that are replicated or on shared storage follow a guest, so all changes were "+
			"applied except for attaching %s", strings.Join(leftOut, " and "))
	}
	return nil
}

// leaveOutUnavailable removes the disks that may hold another guest's data from their definition, and describes them.
// It marks a disk as optional if its image is missing on this host.
func leaveOutUnavailable(ctx context.Context, h *virt.Host, name string, disks []*etree.Element) (leftOut []string) {
	for _, disk := range disks {
		if path, foreign := mayBeForeign(ctx, h, disk); foreign {
			leftOut = append(leftOut, fmt.Sprintf("%s (%s)", virt.TargetDev(disk), path))
			disk.Parent().RemoveChild(disk)
			continue
		}

		path, err := image.Absent(ctx, h, disk)
		switch {
		case err != nil:
			h.Log.Warn("could not examine an image for the guest's next start", "domain", name, "err", err)
		case path != "":
			h.Log.Warn("an image for the guest's next start was not found on this host, so it is now optional",
				"domain", name, "image", path)
			disk.SelectElement("source").NotNil().CreateAttr("startupPolicy", "optional")
		}
	}
	return leftOut
}

// mayBeForeign reports whether a disk without a replica is writable, and not known to be the same on every host.
func mayBeForeign(ctx context.Context, h *virt.Host, element *etree.Element) (name string, foreign bool) {
	var disk libvirtxml.DomainDisk
	if disk.Unmarshal(guestxml.Text(element)) != nil {
		return "invalid", true
	}
	if !guestxml.IsWritable(&disk) || disk.Source.Network != nil {
		return "", false
	}
	d := &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{Disks: []libvirtxml.DomainDisk{disk}}}
	name = image.SourceName(disk.Source)
	d, err := image.Resolved(ctx, h, d)
	if err != nil {
		return name, true
	}
	shared, err := image.SharedOn(ctx, h, image.PathOf(&d.Devices.Disks[0]))
	return name, err != nil || shared == ""
}
