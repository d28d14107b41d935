package preflight

import (
	"fmt"
	"strings"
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

// TestUSBDevices checks that a host can boot a guest only if it has the guest's mandatory USB devices.
func TestUSBDevices(t *testing.T) {
	const dev = "bus/usb/devices/1-2/"
	sys := fakeSys(t, map[string]string{dev + "idVendor": "0951", dev + "idProduct": "16ae", dev + "busnum": "1", dev + "devnum": "4"})
	for source, want := range map[string]string{
		`<source><vendor id="0x0951"/><product id="0x16AE"/></source>`:                          "",
		`<source><vendor id="0x0529"/><product id="0x0001"/></source>`:                          "it has no USB device 0529:0001",
		`<source startupPolicy="optional"><vendor id="0x0529"/><product id="0x0001"/></source>`: "",
		`<source><address bus="1" device="4"/></source>`:                                        "",
		`<source><address bus="1" device="5"/></source>`:                                        "it has no USB device 5 on bus 1",
	} {
		d, err := guestxml.Parse("<domain><name>g1</name><devices><hostdev mode='subsystem' type='usb'>" + source + "</hostdev></devices></domain>")
		must(t, err)
		if got := checkUSBDevices(sys, d).String(); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", source, got, want)
		}
	}
}
