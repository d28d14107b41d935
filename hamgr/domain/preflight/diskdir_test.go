package preflight

import (
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/finding"
)

// TestCheckDiskDir checks that disk_dir must have enough free space, and that QEMU's user must be able to reach it.
func TestCheckDiskDir(t *testing.T) {
	home, err := os.MkdirTemp("/var/tmp", "disks")
	must(t, err)
	defer os.RemoveAll(home)
	for _, c := range []struct {
		mode os.FileMode
		need uint64
		want string
		code finding.Code
	}{
		{0o711, 1 << 20, "", ""},
		{0o711, 1 << 60, "MiB free", finding.DiskSpace},
		{0o700, 1 << 20, "chmod o+x " + home, finding.DiskDir},
	} {
		must(t, os.Chmod(home, c.mode))
		list, err := CheckDiskDir(t.Context(), home+"/of/hamgr", "", []image.Disk{{Allocated: c.need / 2}, {Allocated: c.need / 2}})
		must(t, err)
		if fits := len(list) == 0; fits != (c.want == "") || !fits && (len(list) != 1 || list[0].Code != c.code || !strings.Contains(list[0].String(), c.want)) {
			t.Errorf("%v, %d bytes: %q, want %q", c.mode, c.need, list, c.want)
		}
	}
	if left, err := os.ReadDir(home + "/of/hamgr"); err != nil || len(left) > 0 {
		t.Errorf("got the files %v (%v) after the check, want none", left, err)
	}
	if list, err := CheckDiskDir(t.Context(), "/proc/none", "", nil); err != nil || len(list) > 0 {
		t.Errorf("got %q (%v) for a guest without disks, want no finding", list, err)
	}
}
