package virt

import (
	"testing"
)

// TestOwner covers the forms in which libvirt names QEMU's user and group.
func TestOwner(t *testing.T) {
	for label, want := range map[string][2]int{"+64055:+107": {64055, 107}, "root:root": {0, 0}, "0:+7": {0, 7}} {
		if uid, gid, err := parseOwner(label); uid != want[0] || gid != want[1] || err != nil {
			t.Errorf("%s: got %d:%d (%v), want %v", label, uid, gid, err, want)
		}
	}
	for _, label := range []string{"", "root", "nobody-has-this-name:0", "0:"} {
		if _, _, err := parseOwner(label); err == nil {
			t.Errorf("got no error for %q, want one", label)
		}
	}
}
