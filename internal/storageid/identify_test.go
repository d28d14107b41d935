package storageid

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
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

	t.Run("vendor-specific", func(t *testing.T) {
		dir := t.TempDir()
		check.Must(t, os.Symlink("/proc/self/ns/net", dir+"/wwid")) // Reading it fails with EINVAL.
		if got, err := labelOf(dir); got != "" || err != nil {
			t.Errorf("got %q and %v, want no label", got, err)
		}
	})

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
	// This major number is reserved for local experiments. XFS cannot store one above 511.
	check.Must(t, unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(60, 4095))))
	if got, want := stored(t, path), (ID{Name: path}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// withoutStatx runs do on a thread on which statx(2) returns errno and reports nothing.
func withoutStatx(t *testing.T, errno unix.Errno, do func()) {
	t.Helper()
	var err error
	var running sync.WaitGroup
	running.Go(func() {
		runtime.LockOSThread() // The thread ends with the goroutine.
		var listener inject.Listener
		listener, err = inject.Install([]unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_STATX, Jf: 1},
			{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
			{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		})
		if err == nil {
			defer unix.Close(int(listener))
			do()
		}
	})
	running.Wait()
	check.Must(t, err)
}

func TestNodeWithoutATimeOfBirthHasTheHandleOfItsFile(t *testing.T) {
	path := create(t, t.TempDir()+"/vda.raw")
	var want Node
	if handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, 0); err == nil { // Not all file systems have one.
		want.Handle = hex.EncodeToString(handle.Bytes())
	}

	withoutStatx(t, 0, func() {
		if got, _, err := nodeOf(path); got != want || err != nil {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
	})
}

func TestFileThatCannotBeExaminedIsNamed(t *testing.T) {
	path, err := filepath.EvalSymlinks(create(t, t.TempDir()+"/vda.raw"))
	check.Must(t, err)
	withoutStatx(t, unix.EIO, func() { _, err = identify(path) })
	if want := "stat " + path + ": input/output error"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestNothingIsIdentifiedWithoutTheMountTable(t *testing.T) {
	path := create(t, t.TempDir()+"/vda.raw")
	check.Must(t, inject.Files("/proc", func(inject.Call) unix.Errno { return unix.EIO }, func() {
		if got, err := identify(path); !errors.Is(err, unix.EIO) {
			t.Errorf("got %+v and %v, want EIO", got, err)
		}
	}))
}

// The kernel has the file wwid for every SCSI disk, and fails with ENXIO if the disk has no identifier.
func TestDeviceThatCannotReportALabelHasNone(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, inject.Files(dir, func(inject.Call) unix.Errno { return unix.ENXIO }, func() {
		if got, err := labelOf(dir); got != "" || err != nil {
			t.Errorf("got %q and %v, want no label and no error", got, err)
		}
	}))
}

// A file system that was moved keeps its place in the mount table, which may be before that of its new parent.
func TestInnermostMountPointNeedNotBeTheLast(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	mount(t, "tmpfs", dir, "tmpfs", 0)
	check.Must(t, unix.Mount("", dir, "", unix.MS_PRIVATE, ""))
	mount(t, "tmpfs", dir+"/first", "tmpfs", 0)
	mount(t, "tmpfs", dir+"/outer", "tmpfs", 0)
	want := dir + "/outer/inner"
	mount(t, dir+"/first", want, "", unix.MS_MOVE)

	if got, err := mountPointOf(want + "/vda.raw"); got != want {
		t.Errorf("got %q and %v, want %s", got, err, want)
	}
}
