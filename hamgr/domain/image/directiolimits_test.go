package image

import (
	"context"
	"os"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestCheckOfDirectIOUnmapsItsBuffer(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	must(t, err)
	defer f.Close()
	unmapped := false
	must(t, inject.Calls([]int32{unix.SYS_MUNMAP}, func(n inject.Notification) unix.Errno {
		unmapped = unmapped || n.Args[1] == 2*directAlignment
		return 0
	}, func() { err = writeAndRead(f) }))
	if err != nil || !unmapped {
		t.Errorf("got %v and unmapped = %t, want no error and true", err, unmapped)
	}
}

func TestStalledQcow2ImageKeepsDirectIO(t *testing.T) {
	path := t.TempDir() + "/stalled"
	synctest.Test(t, func(t *testing.T) {
		_, _ = storageid.Call(context.Background(), path, func() (struct{}, error) { return <-t.Context().Done(), nil })
		if !allowsDirectIO(Image{Path: path, Format: "qcow2"}) {
			t.Error("got the page cache, want direct I/O, which works with any size")
		}
	})
}

// dirWithoutDirectIO returns a directory in memory.
func dirWithoutDirectIO(t *testing.T) string {
	check.NeedRoot(t)
	dir := t.TempDir()
	must(t, unix.Mount("none", dir, "ramfs", 0, ""))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func TestOnlyTheFileSystemWithAnImagesDataIsChecked(t *testing.T) {
	dir := dirWithoutDirectIO(t)
	must(t, unix.Mkfifo(dir+"/device", 0o600))
	t.Chdir(dir)
	synctest.Test(t, func(t *testing.T) { // A slow machine must not look like a slow device.
		if !allowsDirectIO(Image{Path: dir + "/device", Format: "raw"}) {
			t.Error("got the page cache for a special file, want direct I/O")
		}
		if !directIOWorksFor(dir + "/missing") {
			t.Error("got the page cache for an image that has vanished, want direct I/O")
		}
	})
}

func TestRefusedDestinationIsNotWrittenTo(t *testing.T) {
	to, err := findDestination(t.Context(), moveHost(t), "g1", apiv1.DiskMoveRequest{Dir: dirWithoutDirectIO(t)})
	if wantError(t, err, "is in memory"); to.pageCache {
		t.Error("the directory was checked for direct I/O")
	}
}
