package guestxml

import "testing"

func TestModernVirtioDevices(t *testing.T) {
	const (
		disk   = `<disk><target dev="vda" bus="virtio"/><alias name="ua-a"/></disk>`
		card   = `<interface type="bridge"><model type="virtio"/></interface>`
		global = `<commandline xmlns="` + qemuSpace + `"><arg value="-global"/>
			<arg value="virtio-blk-pci.disable-modern=on"/></commandline>`
		override = `<override xmlns="` + qemuSpace + `"><device alias="ua-a"><frontend>
			<property name="disable-modern" type="bool" value="true"/></frontend></device></override>`
	)
	for name, c := range map[string]struct {
		devices, extra string
		want           int
	}{
		"untuned":        {disk + card, "", 2},
		"tuned by type":  {disk + card, global, 1},
		"tuned by alias": {disk + card, override, 1},
		"other types": {`<disk model="virtio-transitional"><target bus="virtio"/></disk>
			<disk model="virtio-non-transitional"><target bus="virtio"/></disk>`, global, 2},
		"no legacy form": {`<video><model type="virtio"/></video><input type="tablet" bus="virtio"/>
			<vsock model="virtio"/><filesystem><driver type="virtiofs"/></filesystem>`, "", 4},
		"not virtio": {`<disk><target bus="scsi"/></disk><memballoon model="none"/><controller type="sata"/>
			<interface type="bridge"><model type="e1000"/></interface><input type="tablet" bus="usb"/>`, "", 0},
		"not PCI": {`<rng model="virtio"><address type="virtio-mmio"/></rng>`, "", 0},
	} {
		d, err := Parse("<domain><devices>" + c.devices + "</devices>" + c.extra + "</domain>")
		must(t, err)
		if got := modernVirtioDevices(d); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
	if got := modernVirtioDevices(nil); got != 0 {
		t.Errorf("got %d without a definition, want 0", got)
	}
}
