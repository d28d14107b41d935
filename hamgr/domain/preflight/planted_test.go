package preflight

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

func TestDiskDirThatAnotherUserHasPreparedIsRefused(t *testing.T) {
	check.NeedRoot(t)
	public, private := t.TempDir(), t.TempDir()
	check.Must(t, errors.Join(unix.Chmod(public, 0o1777), os.Mkdir(public+"/taken", 0o755), os.Symlink(private, public+"/link")))
	for _, name := range []string{"/taken", "/link"} {
		check.Must(t, os.Lchown(public+name, 65534, 65534))
		if _, err := CheckDiskDir(t.Context(), public+name+"/disks", "", []image.Disk{{}}); !errors.Is(err, safepath.ErrPlanted) {
			t.Errorf("%s: got %v, want ErrPlanted", name, err)
		}
	}
	if left, _ := os.ReadDir(private); len(left) > 0 {
		t.Errorf("got %v, want root's directory unchanged", left)
	}
}
