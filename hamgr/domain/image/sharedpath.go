package image

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// sharedFS are file systems that several hosts have at once, by the number that the kernel gives them
// (statfs(2)).
var SharedFileSystems = map[uint32]string{
	unix.NFS_SUPER_MAGIC: "NFS", unix.SMB_SUPER_MAGIC: "SMB", unix.SMB2_SUPER_MAGIC: "SMB", unix.CIFS_SUPER_MAGIC: "SMB",
	unix.CEPH_SUPER_MAGIC: "CephFS", unix.OCFS2_SUPER_MAGIC: "OCFS2", 0x01161970: "GFS2",
}

// SharedOn is what a file is on, if other hosts reach it, too.
func SharedOn(ctx context.Context, h *virt.Host, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", nil
	}
	for _, dir := range h.Images.Shared {
		if dir = filepath.Clean(dir); path == dir || strings.HasPrefix(path, dir+"/") {
			return dir, nil
		}
	}
	if entry := sharedByAlias(ctx, h, path); entry != "" {
		return entry, nil
	}
	fs, err := virt.Bounded(ctx, "inspect the file system of "+path, func() (fs unix.Statfs_t, err error) {
		return fs, unix.Statfs(path, &fs)
	})
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return SharedFileSystems[uint32(fs.Type)], nil
}

// aliasTimeout limits the search in one shared_storage entry, whose server may be down.
const aliasTimeout = 2 * time.Second

// sharedByAlias returns the shared_storage entry that path reaches through a symbolic link or a bind mount, or "".
// An entry that cannot be examined does not match: the disk is then replicated in full, which is always safe, and one
// unreachable share does not prevent the protection of guests on local disks.
func sharedByAlias(ctx context.Context, h *virt.Host, path string) string {
	for _, entry := range h.Images.Shared {
		ctx, cancel := context.WithTimeout(ctx, aliasTimeout)
		found, _ := virt.Bounded(ctx, "resolve "+path, func() (bool, error) { return reaches(path, entry), nil })
		cancel()
		if found {
			return filepath.Clean(entry)
		}
	}
	return ""
}

// reaches reports whether path is entry, or lies below it, under any name.
func reaches(path, entry string) bool {
	shared, err := os.Stat(entry)
	if err != nil {
		return false
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return false
	}
	for at := path; ; at = filepath.Dir(at) {
		if isFile(at, shared) {
			return true
		}
		if at == filepath.Dir(at) {
			return linksToDevice(entry, path)
		}
	}
}

// linksToDevice reports whether dir contains a name for a device. LVM's /dev/VG is such a directory of links.
func linksToDevice(dir, path string) bool {
	device, err := os.Stat(path)
	if err != nil || device.Mode()&fs.ModeDevice == 0 {
		return false
	}
	entries, _ := os.ReadDir(dir) // dir may be a device itself
	for _, e := range entries {
		if isFile(filepath.Join(dir, e.Name()), device) {
			return true
		}
	}
	return false
}

func isFile(path string, file fs.FileInfo) bool {
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, file)
}
