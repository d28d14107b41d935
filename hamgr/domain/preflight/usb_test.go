package preflight

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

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
