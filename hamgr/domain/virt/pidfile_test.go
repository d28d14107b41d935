package virt

import (
	"testing"

	"github.com/hamgr/hamgr/test/volume"
)

func TestHasNoQEMULooksForLibvirtsPIDFile(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		system.Replace("/run", map[string]string{"libvirt/qemu/r&amp;d.pid": "7"})
		for name, want := range map[string]bool{"r&d": false, "web1": true} {
			if got := HasNoQEMU(name); got != want {
				t.Errorf("%s: got %t, want %t", name, got, want)
			}
		}
	})
}
