package image

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// libvirt gives each guest its own nodes in /dev.
func TestOpenDeviceIsRecognizedThroughAnotherNode(t *testing.T) {
	check.NeedRoot(t)
	node := func(minor uint32) *os.File {
		const localMajor = 240 // It is reserved for local use.
		path := t.TempDir() + "/node"
		must(t, unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(localMajor, minor))))
		f, err := os.OpenFile(path, unix.O_PATH, 0) // This does not open the device itself.
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	node(1)
	open, err := FilesOpenIn(os.Getpid())
	must(t, err)
	if same, other := open.Has(node(1)), open.Has(node(2)); !same || other {
		t.Errorf("got %t for the open device and %t for another one, want only the first", same, other)
	}
}

func TestClosedDescriptorIsNoOpenFile(t *testing.T) {
	f, err := os.Open(os.DevNull)
	must(t, err)
	must(t, f.Close())
	if (OpenFiles{{}: true}).Has(f) {
		t.Error("got a match for a file that cannot be identified")
	}

	// The list includes the descriptor through which it was read.
	if open, err := FilesOpenIn(os.Getpid()); open[inode{}] || err != nil {
		t.Errorf("got %v and %v, want no entry for a closed descriptor", open, err)
	}
}
