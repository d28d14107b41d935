package virt

import (
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

func TestDomainThatDisappearsIsSkipped(t *testing.T) {
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	for code, fails := range map[libvirt.ErrorNumber]bool{libvirt.ERR_NO_DOMAIN: false, libvirt.ERR_RPC: true} {
		err := ForEachDomain(c, 0, func(*libvirt.Domain) error { return libvirt.Error{Code: code} })
		if (err != nil) != fails {
			t.Errorf("code %d: got %v, want an error = %v", code, err, fails)
		}
	}
}
