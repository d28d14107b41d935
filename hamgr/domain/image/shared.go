package image

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
)

// SharedFileSystems has the names of the file systems that several hosts can mount together, by their type in
// statfs(2).
var SharedFileSystems = storageid.SharedImageTypes

// SharedOn returns the shared storage that contains path: an entry of the shared_storage setting, or the name of a file
// system such as NFS. It returns "" for local storage.
func SharedOn(ctx context.Context, h *virt.Host, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", nil
	}
	for _, entry := range h.Images.Shared {
		if anyWithin([]string{path}, entry) {
			return filepath.Clean(entry), nil
		}
	}
	if entry := sharedByAlias(ctx, h, path); entry != "" {
		return entry, nil
	}
	stat, err := storageid.Call(ctx, path, func() (stat unix.Statfs_t, err error) {
		err = asuser.OrOwner(path, func() error { return unix.Statfs(path, &stat) })
		return stat, err
	})
	if err != nil {
		return "", fmt.Errorf("statfs %s: %w", path, err)
	}
	return SharedFileSystems[uint32(stat.Type)], nil
}

// sharedByAlias returns the shared_storage entry that path reaches through a symbolic link or a bind mount, or "".
// An entry that cannot be examined does not match: the disk is then replicated in full, which is always safe, and one
// unreachable share does not prevent the protection of guests on local disks.
func sharedByAlias(ctx context.Context, h *virt.Host, path string) string {
	if len(h.Images.Shared) == 0 {
		return ""
	}
	place := placeOf(ctx, path)
	for _, entry := range h.Images.Shared {
		if place.within(ctx, entry) {
			return filepath.Clean(entry)
		}
	}
	return ""
}

// FillInode sets the Inode of an image that is a regular file. Another host compares it to verify that the same path
// leads to the same shared file there.
func FillInode(ctx context.Context, i *Image) error {
	if !filepath.IsAbs(i.Path) {
		return nil
	}
	info, err := statImage(ctx, i.Path)
	if err != nil {
		return err
	}
	if info.Mode().IsRegular() {
		i.Inode = info.Sys().(*syscall.Stat_t).Ino
	}
	return nil
}
