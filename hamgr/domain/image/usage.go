package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// InUse says that a domain of this host has one of these images, or one that lies over it. The definition of the domain with uuid is of former times:
// its disks do not count. But what somebody has put over one of them needs it.
func InUse(ctx context.Context, h *virt.Host, images []string, uuid string) (bool, error) {
	return virt.Bounded(ctx, fmt.Sprintf("find the users of %q", images), func() (bool, error) {
		var all, former []*libvirtxml.Domain
		err := h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			return virt.ForEachDomain(c, 0, func(d *libvirt.Domain) error {
				now, defined, err := virt.LiveAndPersistent(d)
				if err != nil && !virt.HasCode(err, libvirt.ERR_NO_DOMAIN) { // it has ended meanwhile
					return err
				}
				if all = append(all, now); defined != nil && defined.UUID == uuid {
					former = append(former, defined)
				} else {
					all = append(all, defined)
				}
				return nil
			})
		})
		backing, unread := backingImages(imagesIn(append(all, former...)...))
		paths := append(imagesIn(all...), backing...)
		return slices.ContainsFunc(images, func(image string) bool { return anyBelow(paths, image) }), errors.Join(err, unread)
	})
}

// HasDiskIn reports whether one of the domain's images or their backing files is in dir.
func HasDiskIn(d *libvirtxml.Domain, dir string) bool {
	images := imagesIn(d)
	backing, _ := backingImages(images) // an incomplete chain can only prevent a start
	return anyBelow(append(images, backing...), dir)
}

func anyBelow(paths []string, dir string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", filepath.Clean(dir)+"/") })
}

// backingImages returns the backing chains of images, which a definition need not name.
func backingImages(images []string) (paths []string, err error) {
	for _, path := range images {
		chain, unread := storage.BackingChain(path)
		paths, err = append(paths, chain...), errors.Join(err, unread)
	}
	return paths, err
}

// Usage is how much the disks that hamgr has made below a directory take, in bytes, as far as that can be seen.
func Usage(dir string) (bytes uint64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		for _, made := range storage.Made(path) {
			var st unix.Stat_t
			if unix.Lstat(made, &st) == nil {
				bytes += uint64(st.Blocks) * 512
			}
		}
		return nil
	})
	return bytes
}
