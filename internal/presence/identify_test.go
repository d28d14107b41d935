package presence

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestLabelOfABlockDevice(t *testing.T) {
	for file, want := range map[string]string{"dm/uuid": "data", "wwid": "data", "device/wwid": "data", "size": ""} {
		t.Run(file, func(t *testing.T) {
			dir := t.TempDir()
			create(t, dir+"/"+file)
			if got, err := labelOf(dir); got != want || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, want)
			}
		})
	}

	t.Run("unreadable", func(t *testing.T) {
		dir := t.TempDir()
		check.Must(t, os.Mkdir(dir+"/wwid", 0o700))
		if got, err := labelOf(dir); err == nil {
			t.Errorf("got %q, want an error", got)
		}
	})
}

func TestIdentifyFollowsLinks(t *testing.T) {
	path := create(t, t.TempDir()+"/vda.raw")
	check.Must(t, os.Symlink(path, path+".link"))

	file, link := stored(t, path), stored(t, path+".link")
	if link.File != file.File || link.Name != path+".link" {
		t.Errorf("got %+v, want the link's name and the node %+v", link, file.File)
	}
}

func TestNodeHasItsTimeOfBirthOrElseAHandle(t *testing.T) {
	path := create(t, t.TempDir()+"/vda.raw")
	got, stat, err := nodeOf(path)
	check.Must(t, err)
	want := Node{Inode: stat.Ino, Handle: got.Handle}
	if stat.Mask&unix.STATX_BTIME != 0 {
		want.Born, want.Handle = stat.Btime.Sec*1e9+int64(stat.Btime.Nsec), ""
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}

	if got, _, err := nodeOf(path + ".missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %+v and %v for a missing file, want %v", got, err, fs.ErrNotExist)
	}
}

func TestMountPointIsAWholeDirectory(t *testing.T) {
	for path, want := range map[string]string{"/proc": "/proc", "/proc/1/stat": "/proc", "/process": "/"} {
		if got, err := mountPointOf(path); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %s", path, got, err, want)
		}
	}
}

func TestBlockDeviceIsNotIdentifiedByItsNode(t *testing.T) {
	check.NeedRoot(t)
	path := t.TempDir() + "/lv"
	check.Must(t, unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(4095, 1)))) // No driver has this number.
	if got, want := stored(t, path), (ID{Name: path}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
