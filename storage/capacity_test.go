package storage

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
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

func btrfsDir(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("mkfs.btrfs"); err != nil || os.Geteuid() != 0 {
		t.Skip("this test needs root and mkfs.btrfs")
	}
	device, dir := t.TempDir()+"/device", t.TempDir()
	check.Must(t, errors.Join(os.WriteFile(device, nil, 0o600), os.Truncate(device, 256*mib)))
	check.Must(t, exec.Command("mkfs.btrfs", device).Run())
	if out, err := exec.Command("mount", "-o", "loop", device, dir).CombinedOutput(); err != nil {
		if known, _ := os.ReadFile("/proc/filesystems"); !strings.Contains(string(known), "btrfs") {
			t.Skip("this kernel has no Btrfs")
		}
		t.Fatalf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() { check.Must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// disk_dir and a pool are subvolumes of one file system.
func TestSubvolumesShareTheirSpace(t *testing.T) {
	dir := btrfsDir(t)
	pool, on := dir+"/pool", FileSystemOf(dir)
	check.Must(t, exec.Command("btrfs", "subvolume", "create", pool).Run())
	size := Room(dir) / 4 * 3
	disks := []wire.Disk{{Target: "vda", Size: size, Allocated: size}}

	resync, seed := NewClaim(PriorityResync, nil), NewClaim(PrioritySeed, nil)
	defer resync.Release()
	defer seed.Release()
	resync.Promise(dir+"/g1/1", disks, nil)
	if missing := seed.Promise(dir+"/g2/1", disks, Pools{"vda": pool + "/g2" + PoolSuffix}); missing[on] == 0 {
		t.Errorf("got two promises of %d MiB with %d MiB free, want the seed refused", size/mib, Room(dir)/mib)
	}

	// Evictions and deletions must find the files in the other subvolume.
	path := pool + "/vda.raw"
	check.Must(t, os.WriteFile(path, make([]byte, mib), 0o600))
	f, err := openDiskFile(path, wire.Disk{Size: mib})
	check.Must(t, err)
	defer f.Close()
	if used := (Info{Files: []string{path}}).Usage(on); f.fileSystem() != on || used != mib {
		t.Errorf("got a file on %d, and %d bytes on %d, want %d bytes there", f.fileSystem(), used, on, mib)
	}

	if SameVolume(dir, pool) || !SameVolume(pool, pool+"/missing") {
		t.Error("got the wrong volumes, want the subvolume to be one of its own")
	}
	if FileSystemOf(btrfsDir(t)) == on {
		t.Error("got one account for two file systems, want two")
	}
}

func TestDatasetsShareTheSpaceOfTheirPool(t *testing.T) {
	tank := fileSystemOfMount(&mountinfo.Info{FSType: "zfs", Source: "tank/hamgr", Minor: 40})
	for source, want := range map[string]bool{"tank": true, "tank/vms/ssd": true, "tank2/hamgr": false} {
		if got := fileSystemOfMount(&mountinfo.Info{FSType: "zfs", Source: source, Minor: 41}) == tank; got != want {
			t.Errorf("%s: got the same space as tank/hamgr: %v, want %v", source, got, want)
		}
	}
}
