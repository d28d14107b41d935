package virt

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestStays checks that a host device blocks a live migration.
func TestStays(t *testing.T) {
	for devices, stays := range map[string]bool{bootedDisk: false, bootedDisk + pciDevice("0x01"): true} {
		var i Info
		d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><devices>" + devices + "</devices></domain>")
		must(t, err)
		i.Domain = d
		if got := i.Stays(); (got != "") != stays {
			t.Errorf("%s: got the blocker %q, want one = %v", devices, got, stays)
		}
	}
}
