package image

import (
	"context"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// CheckResponding returns an error if the file system of one of a guest's images is stalled. It must precede the
// commands for which QEMU examines all images, such as query-block. QEMU would stop the whole guest until the storage
// responds, even for a CD that the guest never reads. Errors: storageid.ErrStalled.
func CheckResponding(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) error {
	d, _ = Resolved(ctx, h, d) // QEMU can use a volume whose pool is inactive.
	return checkResponding(ctx, d, func(path string) {
		_ = unix.Statfs(path, new(unix.Statfs_t)) // A share always asks its server. An error is an answer too.
	})
}

func checkResponding(ctx context.Context, d *libvirtxml.Domain, touch func(path string)) error {
	sources := sourcesOf(d)
	for _, disk := range guestxml.Devices(d).Disks {
		if disk.Mirror != nil && disk.Mirror.Source != nil { // the destination of a block copy
			sources = append(sources, disk.Mirror.Source)
		}
	}
	for _, source := range sources {
		path := SourceName(source)
		if !filepath.IsAbs(path) {
			continue
		}
		_, err := storageid.Call(ctx, path, func() (struct{}, error) {
			touch(path)
			return struct{}{}, nil
		})
		if err != nil {
			return fmt.Errorf("check the images of %s: %w", d.Name, err)
		}
	}
	return nil
}
