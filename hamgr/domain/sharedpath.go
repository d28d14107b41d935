package domain

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// aliasTimeout limits the search in one shared_storage entry, whose server may be down.
const aliasTimeout = 2 * time.Second

// sharedByAlias returns the shared_storage entry that path reaches through a symbolic link or a bind mount, or "".
// An entry that cannot be examined does not match: the disk is then replicated in full, which is always safe, and one
// unreachable share does not prevent the protection of guests on local disks.
func (h *Host) sharedByAlias(ctx context.Context, path string) string {
	for _, entry := range h.Images.Shared {
		ctx, cancel := context.WithTimeout(ctx, aliasTimeout)
		found, _ := bounded(ctx, "resolve "+path, func() (bool, error) { return reaches(path, entry), nil })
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
