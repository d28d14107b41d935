package main

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

// debian is a guest from virt-install, with a placeholder for its domain type.
const debian = `<domain type='%s'>
  <name>debian</name>
  <metadata>
    <libosinfo:libosinfo xmlns:libosinfo="http://libosinfo.org/xmlns/libvirt/domain/1.0">
      <libosinfo:os id="http://debian.org/debian/13"/>
    </libosinfo:libosinfo>
  </metadata>
  <vcpu>2</vcpu>
  <os><type arch='x86_64' machine='pc-q35-10.0'>hvm</type></os>
  <devices>
    <disk type='file'><source file='/debian.qcow2'/><target dev='vda' bus='virtio'/></disk>
    <controller type='virtio-serial' index='0'/>
    <memballoon model='virtio'/>
  </devices>
</domain>`

func TestGuestReceivesTheTuningForKVM(t *testing.T) {
	for _, domainType := range []string{"qemu", "kvm"} {
		t.Run(domainType, func(t *testing.T) {
			tuned, _, err := tuneAsKVM(fmt.Sprintf(debian, domainType))
			check.Must(t, err)
			d, err := guestxml.Parse(tuned)
			check.Must(t, err)

			if d.Type != domainType {
				t.Errorf("got the type %q, want %q", d.Type, domainType)
			}
			if got := d.Devices.MemBalloon.Model; got != "none" {
				t.Errorf("got the balloon %q, want none", got)
			}
			var got []string
			for _, arg := range d.QEMUCommandline.Args {
				got = append(got, arg.Value)
			}
			want := []string{"-global", "virtio-serial-pci.ioeventfd=off", "-global", "virtio-blk-pci.num-queues=1"}
			if !slices.Equal(got, want) {
				t.Errorf("got the arguments %q, want %q", got, want)
			}
		})
	}
}

func TestEmptyInputIsAnError(t *testing.T) {
	if got, _, err := tuneAsKVM(""); err == nil {
		t.Errorf("got %q, want an error", got)
	}
}
