package preflight

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/test/check"
)

func TestSharedDeviceMustBeTheSame(t *testing.T) {
	device := func(label string) presence.Lookup {
		return func(context.Context, string) (presence.ID, error) {
			if label == "unreadable" {
				return presence.ID{}, syscall.EIO
			}
			return presence.ID{Label: label}, nil
		}
	}
	for _, c := range []struct {
		primary, backup string
		findings        int
	}{
		{"naa.6001", "naa.6001", 0}, {"mpath-36001", "naa.6001", 0}, {"eui.01", "mpath-201", 0},
		{"mpath-1IET_01", "t10.IET 01", 0}, {"", "unreadable", 0}, {"naa.6001", "", 0},
		{"naa.6001", "naa.6002", 1}, {"mpath-36001", "mpath-36002", 1}, {"mpath-36001", "naa.6002", 1},
		{"LVM-a", "LVM-b", 1}, {"mpath-1IET_01", "mpath-1IET_02", 1}, {"naa.6001", "unreadable", 1},
	} {
		disks := []image.Disk{{Target: "vda", Backing: &image.Image{Path: os.DevNull}}}
		check.Must(t, identifyShared(t.Context(), disks[0].Backing, device(c.primary)))
		if got := checkSharedImages(t.Context(), disks, device(c.backup)); len(got) != c.findings {
			t.Errorf("%q and %q: got %v, want %d findings", c.primary, c.backup, got, c.findings)
		}
	}

	for path, want := range map[string]error{
		os.DevNull: syscall.EIO, "/proc/self/exe": nil, "rbd:pool/a": nil, t.TempDir() + "/a": os.ErrNotExist,
	} {
		if got := identifyShared(t.Context(), &image.Image{Path: path}, device("unreadable")); !errors.Is(got, want) {
			t.Errorf("%s: got %v, want %v", path, got, want)
		}
	}
}
