package storage

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestWhereOverwritingTakesSpace(t *testing.T) {
	for kind, want := range map[int64]bool{unix.BTRFS_SUPER_MAGIC: true, 0x2fc12fc1: true, unix.EXT4_SUPER_MAGIC: false} {
		if got := (capacity{Statfs_t: unix.Statfs_t{Type: kind}}).copiesOnWrite(); got != want {
			t.Errorf("got %t for the file system type %#x, want %t", got, kind, want)
		}
	}
}

func TestShort(t *testing.T) {
	dir := smallFileSystem(t, "20m")
	if Short(dir, 19*mib) || !Short(dir, 19*mib+1) {
		t.Errorf("got a limit other than %d bytes, which is all but the reserve", 19*mib)
	}
}
