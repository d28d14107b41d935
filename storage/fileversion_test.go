package storage

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestOpenFileHasTheVersionOfItsPath(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/image")
	check.Must(t, err)
	want, err := VersionsOf([]string{f.Name()})
	check.Must(t, err)
	if got, err := VersionOfOpen(f); got != want[0] || err != nil {
		t.Errorf("got %+v and %v, want %+v", got, err, want[0])
	}
	f.Close()
	if _, err := VersionOfOpen(f); err == nil || strings.Contains(err.Error(), "cannot be detected") {
		t.Errorf("got %v for a closed file, want the failure of the call", err)
	}
}

func TestFileWhoseWritesLeaveNoTraceHasNoVersion(t *testing.T) {
	for _, st := range []unix.Stat_t{{Mode: unix.S_IFREG}, {Mode: unix.S_IFBLK, Ctim: unix.Timespec{Nsec: 1}}} {
		if got, err := versionIn("image", &st); err == nil {
			t.Errorf("got %+v for %+v, want an error", got, st)
		}
	}
	if got, err := VersionsOf([]string{t.TempDir()}); err == nil {
		t.Errorf("got %+v for a directory, want an error", got)
	}
}

// The device does not exist. The test provides its statistics, in a mount namespace of its own.
func TestVersionOfADeviceCountsItsWrites(t *testing.T) {
	check.NeedRoot(t)
	path, number := t.TempDir()+"/device", unix.Mkdev(4000, 1)
	check.Must(t, unix.Mknod(path, unix.S_IFBLK|0o600, int(number)))
	f, err := os.OpenFile(path, unix.O_PATH, 0)
	check.Must(t, err)
	defer f.Close()
	if _, err := VersionOfOpen(f); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v without statistics, want %v", err, os.ErrNotExist)
	}

	for statistics, want := range map[string]int64{
		"9 0 72 0 5 0 40 0 0 0 0 1 0 2 0 0 0": 42,
		"0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0":   -1, // They are turned off.
		"9 0 72 0 5 0 40 0 0 0 0":             -1,
		"9 0 72 0 5 0 x 0 0 0 0 1 0 2 0 0 0":  -1,
	} {
		var got FileVersion
		var setup error
		check.Must(t, inject.Calls(nil, nil, func() { // The thread ends with this function.
			setup = provideStatistics("4000:1", statistics)
			got, err = VersionOfOpen(f)
		}))
		check.Must(t, setup)
		if (err != nil) != (want < 0) || err == nil && got != (FileVersion{Path: path, Inode: number, Modified: want, Device: true}) {
			t.Errorf("%s: got %+v and %v, want %d sectors", statistics, got, err, want)
		}
	}
}

func provideStatistics(device, text string) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	const dir = "/sys/dev/block/"
	return errors.Join(unix.Mount("none", dir, "tmpfs", 0, ""), os.Mkdir(dir+device, 0o700), os.WriteFile(dir+device+"/stat", []byte(text), 0o600))
}
