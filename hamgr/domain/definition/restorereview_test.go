package definition

import "testing"

func TestRestoreReviewsVolumesAndEmulators(t *testing.T) {
	b := newRestoreBed(t)
	b.pool("data")
	for devices, want := range map[string]int{
		diskByVolume: 1,
		"<emulator>/usr/bin/kvm-spice</emulator>": 0,
		"<emulator>/tmp/kvm-spice</emulator>":     1,
	} {
		b.from.XML = b.with(devices)
		if got := b.plan().Privileges; len(got) != want {
			t.Errorf("%s: got the privileges %q, want %d", devices, got, want)
		}
	}
}
