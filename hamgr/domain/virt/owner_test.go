package virt

import (
	"os/user"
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

func TestNumericOwnerNeedsNoDirectory(t *testing.T) {
	defer func() { lookupUser, lookupGroup = user.Lookup, user.LookupGroup }()
	lookupUser = func(string) (*user.User, error) { return &user.User{Uid: "9"}, nil }
	lookupGroup = func(string) (*user.Group, error) { return &user.Group{Gid: "9"}, nil }
	if uid, gid, err := parseOwner("+1:+2"); uid != 1 || gid != 2 || err != nil {
		t.Errorf("got %d:%d (%v), want 1:2 without a lookup", uid, gid, err)
	}
}
