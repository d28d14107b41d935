package image

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/storageid"
)

// Symbolic links and bind mounts give a directory several names. This file finds out whether an image lies in a
// directory under any of them. The directory may be on a share whose server is down. A guest that does not use that
// share must not wait for it, so the search asks only the kernel's caches and its mount table about other file systems.

// inode identifies a file while its file system is mounted.
type inode struct{ device, number uint64 }

// place is where an image is. The zero value lies within nothing.
type place struct {
	lineage  []inode // the image, and each directory above it
	isDevice bool
	mounts   []*mountinfo.Info
}

// placeOf returns the zero value if the image cannot be examined.
func placeOf(ctx context.Context, path string) place {
	p, _ := storageid.Call(ctx, path, func() (p place, _ error) {
		target, err := filepath.EvalSymlinks(path)
		if err != nil {
			return p, err
		}
		info, err := os.Stat(target)
		p.isDevice = err == nil && info.Mode()&fs.ModeDevice != 0

		for above := ""; above != target; above, target = target, filepath.Dir(target) {
			if node, err := cachedInode(target); err == nil {
				p.lineage = append(p.lineage, node)
			}
		}
		return p, nil
	})
	p.mounts, _ = storageid.ReadMounts() // Without the table, a dead share delays the first search.
	return p
}

// within reports whether the image is entry, lies below it, or is a device for which entry contains a name. LVM's
// /dev/VG is such a directory. The result is false if entry cannot be examined.
func (p place) within(ctx context.Context, entry string) bool {
	if len(p.lineage) == 0 || p.isOtherShare(storageid.MountOf(p.mounts, entry)) {
		return false
	}

	// The name differs from that of other calls for the directory, because they may wait for its server.
	found, _ := storageid.Call(ctx, "the cached inode of "+entry, func() (bool, error) {
		node, err := cachedInode(entry)
		if err != nil {
			return false, err
		}
		if slices.Contains(p.lineage, node) {
			return true, nil
		}
		onShare := slices.ContainsFunc(p.mounts, func(m *mountinfo.Info) bool {
			return deviceOf(m) == node.device && storageid.NeedsServer(m)
		})
		return p.isDevice && !onShare && containsName(entry, p.lineage[0]), nil
	})
	return found
}

// isOtherShare reports whether a mount depends on a server, and holds no part of the image's path. m may be nil.
func (p place) isOtherShare(m *mountinfo.Info) bool {
	onMount := func(i inode) bool { return i.device == deviceOf(m) }
	return m != nil && storageid.NeedsServer(m) && !slices.ContainsFunc(p.lineage, onMount)
}

func deviceOf(m *mountinfo.Info) uint64 { return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) }

// cachedInode follows links. It does not ask the server of a share for the file's current attributes.
func cachedInode(path string) (inode, error) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	return inode{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}, err
}

func containsName(dir string, file inode) bool {
	entries, _ := os.ReadDir(dir) // dir may be a device itself.
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		node, err := cachedInode(filepath.Join(dir, e.Name()))
		return err == nil && node == file
	})
}
