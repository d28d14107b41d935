package storage

import (
	"hash/crc32"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// maxReserve limits the host's reserve, which is 5% of a file system. The Raft log and the images of other guests may
// be there too.
const maxReserve = 1 << 30

// statBlock is the unit of the block count that stat(2) returns, in bytes.
const statBlock = 512

// FileSystem identifies a supply of free space while it is mounted. All subvolumes of a Btrfs file system have the same
// one, and so do all datasets of a ZFS pool, although each has its own device number.
type FileSystem uint64

// FileSystemOf returns the file system that contains a path, or would contain it.
func FileSystemOf(path string) FileSystem {
	v, _ := capacityAt(existingAncestor(path)) // Only the root directory cannot be examined then.
	return v.id
}

// SameVolume reports whether two paths are, or would be, in the same file system, subvolume or dataset.
func SameVolume(a, b string) bool {
	first, _ := capacityAt(existingAncestor(a)) // See FileSystemOf.
	second, _ := capacityAt(existingAncestor(b))
	return first.device == second.device
}

// fileSystemAt returns the file system of an existing path with this device number. If the mount table does not help,
// the device has an account of its own, and its writers still stop at the host's reserve.
func fileSystemAt(path string, device uint64) FileSystem {
	var v capacity
	if unix.Major(device) != 0 || unix.Statfs(path, &v.Statfs_t) != nil || !v.copiesOnWrite() {
		return FileSystem(device)
	}

	var stat unix.Statx_t
	_ = unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &stat) // The mask stays empty after an error.
	mounts, _ := mountinfo.GetMounts(nil)
	for _, m := range mounts {
		if stat.Mask&unix.STATX_MNT_ID != 0 && uint64(m.ID) == stat.Mnt_id {
			return fileSystemOfMount(m)
		}
	}
	return FileSystem(device)
}

// zfsPools is the start of the range of ZFS pools. It is above all device numbers, and JSON represents it exactly.
const zfsPools FileSystem = 1 << 48

func fileSystemOfMount(m *mountinfo.Info) FileSystem {
	if m.FSType == "zfs" {
		pool, _, _ := strings.Cut(m.Source, "/")
		return zfsPools + FileSystem(crc32.ChecksumIEEE([]byte(pool)))
	}
	return FileSystem(unix.Mkdev(uint32(m.Major), uint32(m.Minor))) // Unlike stat(2), the table ignores subvolumes.
}

func existingAncestor(path string) string {
	for unix.Access(path, unix.F_OK) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return path
}

// capacity is the state of a file system at one moment.
type capacity struct {
	id     FileSystem
	device uint64
	unix.Statfs_t
}

func capacityAt(path string) (v capacity, err error) {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return v, err
	}
	v.id, v.device = fileSystemAt(path, stat.Dev), stat.Dev
	err = unix.Statfs(path, &v.Statfs_t)
	return v, err
}

func (v capacity) reserve() int64 { return int64(min(v.Blocks*uint64(v.Bsize)/20, maxReserve)) }

// room returns the free bytes beyond the host's reserve, which are negative if a part of the reserve is in use.
func (v capacity) room() int64 { return int64(v.Bavail*uint64(v.Bsize)) - v.reserve() }

// copiesOnWrite reports whether the file system writes all data to new blocks, and keeps the old ones if a clone or a
// snapshot uses them.
func (v capacity) copiesOnWrite() bool {
	const zfsMagic = 0x2fc12fc1
	return uint32(v.Type) == unix.BTRFS_SUPER_MAGIC || v.Type == zfsMagic
}

// Room returns the free bytes of a directory's file system beyond the host's reserve, or 0 if that is not known.
func Room(dir string) uint64 {
	v, _ := capacityAt(dir)
	return uint64(max(v.room(), 0))
}

// Short reports whether Room is known to be less than need bytes.
func Short(dir string, need uint64) bool {
	v, err := capacityAt(dir)
	return err == nil && need > uint64(max(v.room(), 0))
}
