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

// After a failover, a guest runs from its replicas, which are raw files in disk_dir. Relocation moves them to a
// directory of the user's choice while the guest runs, using libvirt's block copy.

// Origins returns the guest's images that hamgr has not created, by target. A later relocation reuses their names and
// formats.
func Origins(h *virt.Host, i virt.Info) map[string]core.Origin {
	origins := map[string]core.Origin{}
	for target, image := range writableImages(i.Domain) {
		if !h.Images.Owns(image.Path) {
			origins[target] = core.Origin{Path: image.Path, Format: image.Format}
		}
	}
	return origins
}

// PlanRelocation chooses a new file in dir for each disk of the guest that is in disk_dir, and checks that they fit. It
// never chooses an existing file, except to continue a copy that is already in progress.
func PlanRelocation(ctx context.Context, h *virt.Host, name, dir string,
	origins map[string]core.Origin,
) (plan []apiv1.MovedDisk, err error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	if !i.Running() {
		return nil, fmt.Errorf("%s is %s; its disks can be moved only while it is running", name, i.State)
	}
	free, err := checkDestination(dir, h.Images.Own, name)
	if err != nil {
		return nil, err
	}
	disks, err := Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	chosen, needed := map[string]bool{}, uint64(0)
	for n, d := range disks {
		if !h.Images.Owns(d.Image.Path) || d.Backing != nil { // An overlay is merged into its shared image instead.
			continue
		}
		m := apiv1.MovedDisk{Target: d.Target, From: d.Image.Path, Total: d.Size}
		job := guestxml.WritableDisks(i.Domain)[n].Mirror // libvirt's description of a copy in progress
		if job != nil && job.Source != nil && job.Source.File != nil && job.Format != nil {
			m.To, m.Format = job.Source.File.File, job.Format.Type
			if filepath.Dir(m.To) != filepath.Clean(dir) {
				return nil, fmt.Errorf("disk %s of %s is already being copied to %s", d.Target, name, m.To)
			}
		} else {
			m.To, m.Format = chooseFile(dir, name+"-"+d.Target, origins[d.Target], chosen)
			needed += d.Allocated
		}
		plan = append(plan, m)
	}
	if needed > free {
		return nil, fmt.Errorf("the disks of %s need %d MiB, and %s has %d MiB free", name, needed>>20, dir, free>>20)
	}
	return plan, nil
}

// checkDestination checks that dir is a suitable place for the disks of a guest, and returns its free space in bytes.
func checkDestination(dir, diskDir, guest string) (free uint64, err error) {
	var fs unix.Statfs_t
	statfsErr := unix.Statfs(dir, &fs)
	st, err := os.Stat(dir)
	switch {
	case err != nil || statfsErr != nil || !st.IsDir() || !filepath.IsAbs(dir):
		return 0, fmt.Errorf("there is no directory %s on the guest's host", dir)
	case anyWithin([]string{filepath.Clean(dir)}, diskDir):
		return 0, fmt.Errorf("%s is inside hamgr's disk_dir", dir)
	case inMemory(dir) && !inMemory(diskDir):
		return 0, fmt.Errorf("%s is in memory, so the only copy of the disks of %s would be lost at a reboot",
			dir, guest)
	}
	return fs.Bavail * uint64(fs.Bsize), nil
}

// inMemory reports whether dir is on tmpfs or ramfs.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC)
}

// chooseFile returns a path in dir that neither exists nor is in chosen, and adds it to chosen. A raw or qcow2 file
// keeps its original name and format. Other disks are named after defaultName, and become qcow2 unless they were raw.
func chooseFile(dir, defaultName string, origin core.Origin, chosen map[string]bool) (path, format string) {
	format = "qcow2"
	if origin.Format == "raw" {
		format = "raw"
	}
	name := defaultName + "." + format
	if origin.Format == format && filepath.IsAbs(origin.Path) && !isDevice(origin.Path) {
		name = filepath.Base(origin.Path)
	}
	path = filepath.Join(dir, name)
	for n, ext := 2, filepath.Ext(name); ; n++ {
		if _, err := os.Lstat(path); err != nil && !chosen[path] {
			chosen[path] = true
			return path, format
		}
		path = filepath.Join(dir, fmt.Sprint(strings.TrimSuffix(name, ext), "-", n, ext))
	}
}

// Relocate copies one disk, and switches the guest and its definition to the copy. After an error the guest still uses
// the old image. If ctx is done, the copy continues in QEMU, and a later call completes it.
func Relocate(ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk,
	progress func(done, total uint64),
) error {
	disk := libvirtxml.DomainDisk{Driver: &libvirtxml.DomainDiskDriver{Type: m.Format}, Source: fileSource(m.To)}
	dest, err := disk.Marshal()
	if err != nil {
		return err
	}
	err = runBlockJob(ctx, h, name, blockJob{
		operation: "copy disk " + m.Target + " of",
		disk:      m.Target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY,
		progress:  progress,
		start: func(d *libvirt.Domain) error {
			return d.BlockCopy(m.Target, dest, &libvirt.DomainBlockCopyParameters{},
				libvirt.DOMAIN_BLOCK_COPY_TRANSIENT_JOB)
		},
	})
	if err != nil && ctx.Err() == nil {
		_ = h.WithDomain(ctx, name, "abort the disk copy of", func(d *libvirt.Domain) error {
			return d.BlockJobAbort(m.Target, 0)
		})
		removeIfUnused(ctx, h, m.To)
	}
	return err
}

// RemoveRelocated deletes the old image of a relocated disk, unless something may still use it. After the last disk it
// also deletes the directory. Whatever remains is listed by hamgr status.
func RemoveRelocated(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) {
	dir := filepath.Dir(m.From)
	if dependent, err := storage.Dependent(dir); err != nil || dependent != "" {
		return
	}
	if err := durable.SyncDir(filepath.Dir(m.To)); err != nil { // The new file must survive a power cut first.
		return
	}
	removeIfUnused(ctx, h, m.From)
	files, err := storage.Files(dir)
	if err != nil || slices.ContainsFunc(files, IsDiskFile) { // This also keeps a disk that was detached.
		return
	}
	if used, err := InUse(ctx, h, files, ""); err == nil && !used {
		_, _ = storage.Remove(dir)
		_ = os.Remove(filepath.Dir(dir)) // This succeeds only if the guest has no other generation.
	}
}

// IsDiskFile reports whether a file in disk_dir holds a disk, as opposed to metadata, UEFI variables or a TPM state.
func IsDiskFile(path string) bool {
	ext := filepath.Ext(path)
	return (ext == ".raw" || ext == ".qcow2") && !IsFirmwareTarget(strings.TrimSuffix(filepath.Base(path), ext))
}

func removeIfUnused(ctx context.Context, h *virt.Host, path string) {
	if used, err := InUse(ctx, h, []string{path}, ""); err == nil && !used {
		_ = os.Remove(path)
	}
}
