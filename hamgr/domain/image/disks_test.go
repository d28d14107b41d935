package image

import "testing"

// TestDeviceAlias checks that both of QEMU's names for a drive lead to its alias: the device's ID, and the path of a part
// of it.
func TestDeviceAlias(t *testing.T) {
	for device, want := range map[string]string{
		"/machine/peripheral/virtio-disk0/virtio-backend":     "virtio-disk0",
		"/machine/peripheral/usb-disk1/usb-disk1.0/legacy[0]": "usb-disk1",
		"/machine/peripheral/ua-6b2d/virtio-backend":          "ua-6b2d",
		"scsi0-0-0-1": "scsi0-0-0-1",
	} {
		if got := deviceAlias(device); got != want {
			t.Errorf("%s: %s, want %s", device, got, want)
		}
	}
}
