package image

import (
	"cmp"
	"context"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
)

// readerOfAll returns the user who can read the images. On a share with root_squash, that is not root.
func readerOfAll(ctx context.Context, h *virt.Host, images []mirror.Image) (asuser.User, error) {
	qemu, _, err := h.QEMUUser(ctx, &libvirtxml.Domain{Type: "qemu"})
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return asuser.Self, err
	}

	for _, image := range images {
		user, err := readStorage(ctx, image.Path, func() (asuser.User, error) {
			return readerOf(image.Path, qemu), nil
		})
		if err != nil || user != asuser.Self {
			return user, err
		}
	}
	return asuser.Self, nil
}

// readerOf returns the first who can read an image and its backing files: this process, one of the candidates, or the
// image's owner. If nobody can, it returns asuser.Self, whose attempt will report the cause.
func readerOf(image string, candidates ...asuser.User) asuser.User {
	user, _ := asuser.First(func() error {
		chain, _ := storage.BackingChain(image) // It ends with the first file that cannot be read.
		for _, path := range append(chain, image) {
			if err := unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK, unix.AT_EACCESS); err != nil {
				return err
			}
		}
		return nil
	}, append(candidates, asuser.OwnerOf(image))...)
	return user
}
