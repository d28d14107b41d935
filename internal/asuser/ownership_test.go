package asuser_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestRootCreatesAndGivesLocalFiles(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	if got := squash.QEMU.Creator(dir); got != asuser.Self {
		t.Errorf("got the creator %v, want root", got)
	}

	check.Must(t, squash.QEMU.Give(dir))
	if got := asuser.OwnerOf(dir); got != squash.QEMU {
		t.Errorf("got the owner %v, want %v", got, squash.QEMU)
	}
}

func TestGiveAcceptsAFileThatTheUserCanWrite(t *testing.T) {
	squash.Run(t, func(share string) {
		check.Must(t, squash.QEMU.Give(squash.File(t, share+"/own", nil)))

		check.Must(t, os.WriteFile(share+"/root", nil, 0o644))
		if err := squash.QEMU.Give(share + "/root"); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("got %v for a file that stays root's, want %v", err, fs.ErrPermission)
		}
	})
}

func TestGiveNeedsNoAccessAfterItHasChangedTheOwner(t *testing.T) {
	check.NeedRoot(t)
	path := t.TempDir() + "/vda.raw"
	check.Must(t, os.WriteFile(path, nil, 0))
	check.Must(t, squash.QEMU.Give(path))
	if err := squash.QEMU.Give(path + ".missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing file, want %v", err, fs.ErrNotExist)
	}
}

func TestCreatorLeavesNoFileOpen(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	squash.QEMU.Creator(dir)

	descriptors, err := filepath.Glob("/proc/self/fd/*")
	check.Must(t, err)
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, dir+"/") {
			t.Errorf("got the open file %s, want none", path)
		}
	}
}

func TestGiveFollowsNoPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	dir, u := t.TempDir(), asuser.User{UID: 65534, GID: 65534}
	check.Must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.WriteFile(dir+"/file", nil, 0o600), os.Chmod(dir+"/file", 0o666)))
	check.Must(t, errors.Join(os.Symlink("file", dir+"/link"), os.Lchown(dir+"/link", u.UID, u.GID)))

	if err := u.Give(dir + "/link"); !errors.Is(err, safepath.ErrPlanted) || asuser.OwnerOf(dir+"/file") == u {
		t.Errorf("got %v and the owner %v, want ErrPlanted and root", err, asuser.OwnerOf(dir+"/file"))
	}
}

func TestGiveUndoesAChmod(t *testing.T) {
	check.NeedRoot(t)
	path := t.TempDir() + "/file"
	check.Must(t, os.WriteFile(path, nil, 0o640))
	for _, mode := range []fs.FileMode{0o640, 0o440} {
		if check.Must(t, os.Chmod(path, mode)); squash.QEMU.Owns(path) {
			t.Errorf("%o: the file counts as given too early", mode)
		}
		check.Must(t, squash.QEMU.Give(path))
		if info, err := os.Stat(path); err != nil || info.Mode() != 0o640 || !squash.QEMU.Owns(path) {
			t.Errorf("%o: got %v (%v), want QEMU's file with the mode 640", mode, info, err)
		}
	}
}

func TestReachNamesTheClosedDirectory(t *testing.T) {
	check.NeedRoot(t)
	top := t.TempDir()
	check.Must(t, errors.Join(os.Chmod(filepath.Dir(top), 0o711), os.MkdirAll(top+"/closed/a/b", 0o755), os.Chmod(top+"/closed", 0o700),
		os.Mkdir(top+"/group", 0o750), os.Chown(top+"/group", 0, squash.QEMU.GID),
		os.Symlink("closed/a", top+"/in"), os.Symlink(top+"/group", top+"/closed/a/out")))

	check.Must(t, squash.QEMU.Reach(top+"/group"))
	for _, dir := range []string{"/closed", "/closed/a/b", "/in/b", "/closed/a/out"} {
		if err := squash.QEMU.Reach(top + dir); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), top+"/closed:") {
			t.Errorf("%s: got %v, want the closed directory", dir, err)
		}
	}
	if err := squash.QEMU.Reach(top + "/missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}

func TestGiveKeepsAModeThatSuffices(t *testing.T) {
	check.NeedRoot(t)
	const mode = fs.ModeDir | fs.ModeSticky | 0o770
	dir := t.TempDir()
	check.Must(t, errors.Join(os.Chmod(dir, mode), squash.QEMU.Give(dir)))
	if info, err := os.Stat(dir); err != nil || info.Mode() != mode {
		t.Errorf("got %v (%v), want the mode %v", info, err, mode)
	}
}

func TestGiveReportsAModeThatCannotBeRead(t *testing.T) {
	check.NeedRoot(t)
	path := t.TempDir() + "/file"
	check.Must(t, os.WriteFile(path, nil, 0))
	var err error
	check.Must(t, inject.Calls([]int32{unix.SYS_NEWFSTATAT}, func(inject.Notification) unix.Errno { return unix.EIO },
		func() { err = squash.QEMU.Give(path) }))
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}
