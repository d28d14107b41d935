package integration

import (
	"os"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

func cd(path string) libvirtxml.DomainDisk {
	return libvirtxml.DomainDisk{Device: "cdrom", Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "raw"},
		Target:   &libvirtxml.DomainDiskTarget{Dev: "hdc", Bus: "ide"},
		ReadOnly: &libvirtxml.DomainDiskReadOnly{},
		Source:   &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}}
}

// medium returns the path of the image in a drive, or "" if the drive is empty.
func medium(d libvirtxml.DomainDisk) string {
	if d.Source == nil || d.Source.File == nil {
		return ""
	}
	return d.Source.File.File
}

// TestLibvirtMissingCD checks that a guest starts although the image in its CD drive has been deleted.
func TestLibvirtMissingCD(t *testing.T) {
	b := newBench(t)
	const name = "dom-cd"
	iso := b.image("install.iso", 1<<20)
	text := b.changed(firmwareGuest(t, name), func(d *libvirtxml.Domain) {
		d.UUID, d.Devices.Disks = "3b1f6b7e-5f0a-4c39-9d2e-6a54c1f0cd01", []libvirtxml.DomainDisk{cd(iso)}
	})
	defer b.undefine(name)
	defer b.h.Destroy(b.ctx, name)
	b.must(definition.Start(b.ctx, b.h, text))
	b.must(os.Remove(iso))
	b.must(b.h.Destroy(b.ctx, name))
	b.must(definition.StartDefined(b.ctx, b.h, name, ""))
	if disks := b.look(name).Domain.Devices.Disks; len(disks) != 1 || medium(disks[0]) != "" {
		t.Errorf("got the drives %+v, want one empty drive", disks)
	}
	b.must(b.h.Destroy(b.ctx, name))
	b.must(definition.Start(b.ctx, b.h, text))
}
