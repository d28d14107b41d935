package integration

import (
	"os/exec"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"
)

// TestLibvirtFollow checks that a waiting standby receives the changes that were made to its running guest.
func TestLibvirtFollow(t *testing.T) {
	b := newBench(t)
	if out, err := exec.Command("ip", "link", "add", "br7", "type", "bridge").CombinedOutput(); err != nil {
		t.Fatalf("create a bridge: %v: %s", err, out)
	}
	defer exec.Command("ip", "link", "del", "br7").Run()

	const name = "dom-follow"
	iso := b.image("tools.iso", 1<<20)
	was := b.start(name, b.changed(firmwareGuest(t, name), func(d *libvirtxml.Domain) {
		d.Devices.Disks = []libvirtxml.DomainDisk{cd(iso)}
	})).XML
	b.must(b.h.Destroy(b.ctx, name))
	s := b.standby(was)

	is := b.changed(was, func(d *libvirtxml.Domain) {
		d.Title = "shop"
		d.Devices.Disks[0].Source = nil
		d.Devices.Interfaces[0].Source.Bridge.Bridge = "br7"
	})
	if lacks, err := s.Follow(b.ctx, was, was, is); err != nil || len(lacks) > 0 {
		t.Errorf("got the unapplied changes %q (%v), want none", lacks, err)
	}
	d := b.look(name).Domain
	if d.Title != "[hamgr replica of dom-follow, do not use] shop" || medium(d.Devices.Disks[0]) != "" ||
		d.Devices.Interfaces[0].Source.Bridge.Bridge != "br7" || s.CurrentNICs()[0].Bridge != "br7" {
		text, _ := d.Marshal()
		t.Errorf("got this standby, want the new title, an empty drive and the bridge br7:\n%s", text)
	}

	if lacks, err := s.Follow(b.ctx, was, is, b.changed(was, func(d *libvirtxml.Domain) {
		d.Devices.Disks = nil
	})); err != nil || !strings.HasPrefix(strings.Join(lacks, ", "), "its devices of type disk (run hamgr solo") {
		t.Errorf("got the unapplied changes %q (%v), want the removed drive", lacks, err)
	}
	if title := b.look(name).Domain.Title; title != "[hamgr replica of dom-follow, do not use]" {
		t.Errorf("got the title %q after the change was reverted, want only the label", title)
	}
}
