package asuser_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/test/check"
)

func TestUsersForNewFilesOnAShare(t *testing.T) {
	squash.Run(t, func(share string) {
		check.Must(t, os.Mkdir(share+"/root", 0o755))
		for dir, want := range map[string][2]asuser.User{
			share:                  {asuser.Self, squash.QEMU},
			share + "/new/deeper":  {asuser.Self, squash.QEMU},
			share + "/root":        {asuser.Self, asuser.Self},
			share + "/private/new": {squash.QEMU, squash.QEMU},

			squash.Directory(t, share+"/readable", 0o755): {squash.QEMU, squash.QEMU},
			squash.Directory(t, share+"/private", 0o700):  {squash.QEMU, squash.QEMU},
		} {
			if got := [2]asuser.User{asuser.ForDirectory(dir), squash.QEMU.Creator(dir)}; got != want {
				t.Errorf("%s: got %v for any file and for QEMU's, want %v", dir, got, want)
			}
		}

		if left, _ := filepath.Glob(share + "/.*"); len(left) > 0 {
			t.Errorf("got the leftovers %q, want none", left)
		}
	})
}

func TestOrOwnerReachesIntoAPrivateDirectory(t *testing.T) {
	squash.Run(t, func(share string) {
		path := squash.File(t, squash.Directory(t, share+"/vms", 0o700)+"/vda.raw", nil)
		if info, err := asuser.Read(path, os.Stat); err != nil || info.Name() != "vda.raw" {
			t.Errorf("got %v and %v, want the file", info, err)
		}
		check.Must(t, asuser.OrOwner(path, func() error { return os.Remove(path) }))
	})
}

func TestOrOwnerRepeatsOnlyWhatWasDenied(t *testing.T) {
	check.NeedRoot(t)
	for first, want := range map[error]int{nil: 1, fs.ErrNotExist: 1, fs.ErrPermission: 2} {
		calls := 0
		err := asuser.OrOwner(t.TempDir(), func() error { calls++; return first })
		if calls != want || !errors.Is(err, first) {
			t.Errorf("%v: got %d calls and %v, want %d and that error", first, calls, err, want)
		}
	}
}

func TestRelativePathInAPrivateDirectoryHasNoVisibleOwner(t *testing.T) {
	squash.Run(t, func(share string) {
		private := squash.Directory(t, share+"/private", 0o700)
		check.Must(t, squash.QEMU.Do(func() error { return os.Chdir(private) }))
		if got := asuser.OwnerOf("vms/vda.raw"); got != asuser.Self {
			t.Errorf("got the owner %v, want %v", got, asuser.Self)
		}
	})
}
