package image

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// Origins are the images of a guest that its user has made, by target.
func Origins(h *virt.Host, i virt.Info) map[string]core.Origin {
	origins := map[string]core.Origin{}
	for target, image := range writableImages(i.Domain) {
		if !h.Images.Owns(image.Path) {
			origins[target] = core.Origin{Path: image.Path, Format: image.Format}
		}
	}
	return origins
}

// PlanRelocation says where in dir each of a guest's disks in Images.Own goes. It has the name and the format of its origin, and never
// replaces a file. A copy that was begun before goes on.
func PlanRelocation(ctx context.Context, h *virt.Host, name, dir string, origins map[string]core.Origin) (plan []apiv1.MovedDisk, err error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	if !i.Running() {
		return nil, fmt.Errorf("%s is %s; its disks can be moved only while it is running", name, i.State)
	}
	var fs unix.Statfs_t
	if st, err := os.Stat(dir); err != nil || !st.IsDir() || !filepath.IsAbs(dir) || unix.Statfs(dir, &fs) != nil {
		return nil, fmt.Errorf("there is no directory %s on the guest's host", dir)
	}
	if anyBelow([]string{filepath.Clean(dir)}, h.Images.Own) {
		return nil, fmt.Errorf("%s is inside hamgr's disk_dir", dir)
	}
	if inMemory(dir) && !inMemory(h.Images.Own) {
		return nil, fmt.Errorf("%s is in memory, so the only copy of the disks of %s would be lost at a reboot", dir, name)
	}
	disks, err := Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	taken, need := map[string]bool{}, uint64(0)
	for n, d := range disks {
		if !h.Images.Owns(d.Image.Path) || d.Backing != nil { // an overlay is merged into its shared image
			continue
		}
		m := apiv1.MovedDisk{Target: d.Target, From: d.Image.Path, Total: d.Size}
		if begun := guestxml.WritableDisks(i.Domain)[n].Mirror; begun != nil && begun.Source != nil && begun.Source.File != nil && begun.Format != nil {
			m.To, m.Format = begun.Source.File.File, begun.Format.Type
			if filepath.Dir(m.To) != filepath.Clean(dir) {
				return nil, fmt.Errorf("disk %s of %s is already being copied to %s", d.Target, name, m.To)
			}
		} else {
			m.To, m.Format = newImage(dir, name+"-"+d.Target, origins[d.Target], taken)
			need += d.Allocated
		}
		plan = append(plan, m)
	}
	if free := fs.Bavail * uint64(fs.Bsize); need > free {
		return nil, fmt.Errorf("the disks of %s need %d MiB, and %s has %d MiB free", name, need>>20, dir, free>>20)
	}
	return plan, nil
}

// inMemory reports whether dir is on tmpfs or ramfs.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC)
}

// newImage returns a path that is free. A disk whose origin is not known, or has a format that QEMU only reads well, becomes qcow2.
func newImage(dir, name string, origin core.Origin, taken map[string]bool) (path, format string) {
	if format = origin.Format; format != "raw" {
		format = "qcow2"
	}
	name += "." + format
	if origin.Format == format && filepath.IsAbs(origin.Path) && !strings.HasPrefix(origin.Path, "/dev/") {
		name = filepath.Base(origin.Path)
	}
	path = filepath.Join(dir, name)
	for n, ext := 2, filepath.Ext(name); ; n++ {
		if _, err := os.Lstat(path); err != nil && !taken[path] {
			taken[path] = true
			return path, format
		}
		path = filepath.Join(dir, fmt.Sprint(strings.TrimSuffix(name, ext), "-", n, ext))
	}
}

// Relocate copies a disk, and has the guest and its definition use the copy. After an error the guest has the disk that it had.
func Relocate(ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk, progress func(done, total uint64)) error {
	dest, err := (&libvirtxml.DomainDisk{
		Driver: &libvirtxml.DomainDiskDriver{Type: m.Format}, Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: m.To}},
	}).Marshal()
	if err != nil {
		return err
	}
	err = runBlockJob(ctx, h, name, blockJob{
		operation: "copy disk " + m.Target + " of",
		disk:      m.Target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY,
		progress:  progress,
		start: func(d *libvirt.Domain) error {
			return d.BlockCopy(m.Target, dest, &libvirt.DomainBlockCopyParameters{}, libvirt.DOMAIN_BLOCK_COPY_TRANSIENT_JOB)
		},
	})
	if err != nil && ctx.Err() == nil { // else the copy goes on, for the next call
		_ = h.WithDomain(ctx, name, "abort the disk copy of", func(d *libvirt.Domain) error { return d.BlockJobAbort(m.Target, 0) })
		removeUnused(ctx, h, m.To)
	}
	return err
}

// RemoveRelocated removes the image that a guest has left, and with the last one its directory.
func RemoveRelocated(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) {
	dir := filepath.Dir(m.From)
	if image, err := storage.Dependent(dir); err != nil || image != "" {
		return
	}
	if durable.SyncDir(filepath.Dir(m.To)) != nil { // the new file must survive a power cut first
		return
	}
	removeUnused(ctx, h, m.From)
	files, err := storage.Files(dir)
	if err != nil || slices.ContainsFunc(files, isDiskFile) {
		return
	}
	if used, err := InUse(ctx, h, files, ""); err == nil && !used {
		_, _ = storage.Remove(dir) // status names what stays
		_ = os.Remove(filepath.Dir(dir))
	}
}

// isDiskFile reports whether a file in Images.Own has a disk. One that was detached from its guest stays.
func isDiskFile(path string) bool {
	ext := filepath.Ext(path)
	return (ext == ".raw" || ext == ".qcow2") && !IsFirmwareTarget(strings.TrimSuffix(filepath.Base(path), ext))
}

func removeUnused(ctx context.Context, h *virt.Host, image string) {
	if used, err := InUse(ctx, h, []string{image}, ""); err == nil && !used {
		_ = os.Remove(image)
	}
}
