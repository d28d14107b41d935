package preflight

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestDevicesToStart checks that a PCI device must have the same address and model on this host, and must not be in
// use.
func TestDevicesToStart(t *testing.T) {
	const gpu = "0000:41:00.0"
	sys := fakeSys(t, map[string]string{"bus/pci/devices/" + gpu + "/vendor": "0x10de", "bus/pci/devices/" + gpu + "/device": "0x20f1"})
	d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><devices><hostdev mode='subsystem' type='pci'><source><address domain='0' bus='0x41' slot='0' function='0'/></source></hostdev></devices></domain>")
	must(t, err)
	needs := func(model string) Needs { return Needs{Around: map[string]string{virt.PCIKey(gpu): model}} }
	for _, c := range []struct {
		sys, model string
		used       map[string]string
		want       string
	}{
		{sys, "10de:20f1", nil, "[]"},
		{sys, "", nil, "[]"}, // An older host does not send the model.
		{sys, "10de:1eb8", nil, "[its PCI device " + gpu + " is 10de:20f1, but the guest uses 10de:1eb8]"},
		{sys, "10de:20f1", map[string]string{gpu: "web1"}, "[its domain web1 is using PCI device " + gpu + ", which the guest needs]"},
		{t.TempDir(), "10de:20f1", nil, "[it has no PCI device " + gpu + ", which the guest uses]"},
	} {
		if got := fmt.Sprint(checkPCIDevices(c.sys, d, needs(c.model), c.used).Texts()); got != c.want {
			t.Errorf("%s, %v: %s, want %s", c.model, c.used, got, c.want)
		}
	}
}
