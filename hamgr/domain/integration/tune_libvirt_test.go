package integration

import (
	_ "embed"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

//go:embed testdata/virt-install.xml
var byVirtInstall string

// ofDebian is a guest as virt-install makes it of a Debian, with 64 MiB, and without SPICE, of which QEMU lacks the module in the lab.
func ofDebian(name string) string {
	return strings.NewReplacer("<name>debian</name>", "<name>"+name+`</name><memory unit='MiB'>64</memory>
    <metadata><libosinfo:libosinfo xmlns:libosinfo="http://libosinfo.org/xmlns/libvirt/domain/1.0"><libosinfo:os id="http://debian.org/debian/13"/></libosinfo:libosinfo></metadata>
    <os><type arch='x86_64' machine='pc-q35-10.0'>hvm</type><boot dev='hd'/></os>`, " id='1'", "",
		"<graphics type='spice'", "<graphics type='vnc'", "type='spicevmc'", "type='pty'", "com.redhat.spice.0", "another").Replace(byVirtInstall)
}

func (b *bench) defineFor(t *testing.T, name, text string) (defined func() string) {
	b.must(b.h.Define(b.ctx, text))
	t.Cleanup(func() {
		if err := b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() }); err != nil {
			t.Error(err)
		}
	})
	return func() (text string) {
		b.must(b.h.WithDomain(b.ctx, name, "look at", func(d *libvirt.Domain) (err error) {
			text, err = virt.DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
			return err
		}))
		d, err := guestxml.Parse(text)
		must(t, err)
		text, err = d.Marshal()
		must(t, err)
		return text
	}
}

// TestLibvirtTune: libvirt takes the better definition and starts the guest with it, says the same of it as hamgr has written, and has the former one after --undo.
func TestLibvirtTune(t *testing.T) {
	b := newBench(t)
	const name = "debian"
	defined := b.defineFor(t, name, ofDebian(name))
	before := defined()
	if got, _, err := definition.Tune(b.ctx, b.h, name, definition.TunePreview, standby.TryTuned); err != nil || len(got.Changes) != 6 || got.Done || defined() != before {
		t.Fatalf("only looked at: %+v, %v", got, err)
	}
	if got, percent, err := definition.Tune(b.ctx, b.h, name, definition.TuneApply, standby.TryTuned); err != nil || len(got.Changes) != 6 || len(got.LeftOut) > 0 || !got.Done || percent != 50 {
		t.Fatalf("tuned: %+v, %d, %v", got, percent, err)
	}
	if got, _, err := definition.Tune(b.ctx, b.h, name, definition.TuneApply, standby.TryTuned); err != nil || len(got.Changes) > 0 || got.Done {
		t.Errorf("tuned again: %+v, %v", got, err)
	}
	b.must(b.h.StartDomain(b.ctx, name, libvirt.DOMAIN_NONE, nil))
	if slow := guestxml.SlowDevices(b.look(name).Domain); len(slow) > 0 {
		t.Errorf("it runs with %+v", slow)
	}
	b.must(b.h.Destroy(b.ctx, name))
	if got, _, err := definition.Tune(b.ctx, b.h, name, definition.TuneUndo, standby.TryTuned); err != nil || len(got.Changes) != 6 || len(got.Left) > 0 || !got.Done {
		t.Errorf("taken back: %+v, %v", got, err)
	}
	if after := defined(); after != before {
		t.Errorf("it was\n%s\nand is\n%s", before, after)
	}
}

// TestLibvirtTuneOtherQEMU: the first and the last change, which this QEMU refuses, are left out, and the guest starts. It runs while its definition is tried.
func TestLibvirtTuneOtherQEMU(t *testing.T) {
	b := newBench(t)
	const name = "dom-other"
	emulator := filepath.Join(b.dir, "qemu-system-x86_64")
	b.must(os.Chmod(b.dir, 0o755))
	b.must(os.WriteFile(emulator, []byte(`#!/bin/sh
case "$*" in *disable-modern*) echo "qemu-system-x86_64: can't apply global virtio-net-pci.disable-modern=on: Property 'virtio-net-pci.disable-modern' not found" >&2; exit 1;; *max_ports*) echo "qemu-system-x86_64: Property 'virtio-serial-pci.max_ports' not found" >&2; exit 1;; esac
exec /usr/bin/qemu-system-x86_64 "$@"
`), 0o755))
	defined := b.defineFor(t, name, strings.Replace(ofDebian(name), "<devices>", "<devices><emulator>"+emulator+"</emulator>", 1))
	b.must(b.h.StartDomain(b.ctx, name, libvirt.DOMAIN_NONE, nil))
	got, _, err := definition.Tune(b.ctx, b.h, name, definition.TuneApply, standby.TryTuned)
	if err != nil || !got.Done || len(got.Changes) != 4 || len(got.LeftOut) != 2 || !strings.Contains(got.LeftOut[0].Why, "max_ports' not found") || !strings.Contains(got.LeftOut[1].Why, "disable-modern' not found") {
		t.Errorf("tuned: %+v, %v", got, err)
	}
	if strings.Contains(defined(), "disable-modern") {
		t.Errorf("it would not start: %s", defined())
	}
	if running, err := b.h.Running(b.ctx); err != nil || len(running) != 1 {
		t.Errorf("%q run, %v", running, err)
	}
	b.must(b.h.Destroy(b.ctx, name))
	b.must(b.h.StartDomain(b.ctx, name, libvirt.DOMAIN_NONE, nil))
	b.must(b.h.Destroy(b.ctx, name))
}
