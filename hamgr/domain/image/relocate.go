package image

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// After a failover, a guest runs from its replicas, which are raw files. Relocation moves them to storage of the user's
// choice while the guest runs, using libvirt's block copy. The destination is always a new file or volume.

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

// PlanRelocation is PlanMove for all disks and their original formats.
func PlanRelocation(ctx context.Context, h *virt.Host, name, dir string, origins map[string]core.Origin) ([]apiv1.MovedDisk, error) {
	return PlanMove(ctx, h, name, apiv1.DiskMoveRequest{Dir: dir}, origins)
}

// PlanMove chooses a new file or volume for the requested disk, or else for each disk that hamgr has created, and checks
// that they fit. It never chooses an existing one, except to continue a copy that is already in progress.
func PlanMove(ctx context.Context, h *virt.Host, name string, q apiv1.DiskMoveRequest, origins map[string]core.Origin,
) (plan []apiv1.MovedDisk, err error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	if !i.Running() {
		return nil, fmt.Errorf("%s is %s; its disks can be moved only while it is running", name, i.State)
	}
	to, err := findDestination(ctx, h, name, q)
	if err != nil {
		return nil, err
	}
	disks, err := Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	chosen, needed := map[string]bool{}, uint64(0)
	for n, d := range disks {
		m := apiv1.MovedDisk{Target: d.Target, From: d.Image.Path, Total: d.Size, Pool: to.pool, Kept: !h.Images.Owns(d.Image.Path)}
		if q.Disk != d.Target && (q.Disk != "" || m.Kept) || d.Backing != nil { // An overlay is merged instead.
			continue
		}
		job := guestxml.WritableDisks(i.Domain)[n].Mirror // libvirt's description of a copy in progress
		switch origin := origins[d.Target]; {
		case job != nil && job.Source != nil && job.Format != nil:
			if m.To, m.Format, m.Started = SourceName(job.Source), job.Format.Type, true; filepath.Dir(m.To) != to.dir {
				return nil, fmt.Errorf("disk %s of %s is already being copied to %s", d.Target, name, m.To)
			}
		case to.volumes:
			m.To, m.Format = unusedPath(to.dir, volumeName(name+"-"+d.Target, origin), chosen), "raw"
			needed += d.Size
		default:
			if m.Kept {
				origin = core.Origin{Path: d.Image.Path, Format: d.Image.Format}
			}
			if q.Format != "" && q.Format != origin.Format {
				origin = core.Origin{Format: q.Format}
			}
			m.To, m.Format = chooseFile(to.dir, name+"-"+d.Target, origin, chosen)
			needed += d.Allocated
		}
		plan = append(plan, m)
	}
	switch {
	case q.Disk != "" && len(plan) == 0:
		return nil, fmt.Errorf("%s has no writable disk %q, or that is an overlay on shared storage", name, q.Disk)
	case needed > to.free:
		return nil, fmt.Errorf("the disks of %s need %d MiB, and %s has %d MiB free", name, needed>>20, to.dir, to.free>>20)
	}
	return plan, nil
}

// Relocate copies one disk, and switches the guest and its definition to the copy. After an error the guest still uses
// the old image. If ctx is done, the copy continues in QEMU, and a later call completes it.
func Relocate(ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk, progress func(done, total uint64)) error {
	disk := libvirtxml.DomainDisk{Driver: &libvirtxml.DomainDiskDriver{Type: m.Format}, Source: fileSource(m.To)}
	isVolume := m.Pool != "" && isDevice(m.To)
	flags := libvirt.DOMAIN_BLOCK_COPY_TRANSIENT_JOB
	if isVolume && !m.Started {
		flags |= libvirt.DOMAIN_BLOCK_COPY_REUSE_EXT // libvirt refuses to create an image that is a slice of a volume.
		var err error
		if disk.Source, err = createVolume(ctx, h, m); err != nil {
			return err
		}
	}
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
			return d.BlockCopy(m.Target, dest, &libvirt.DomainBlockCopyParameters{}, flags)
		},
	})
	if err != nil && ctx.Err() == nil {
		_ = h.WithDomain(ctx, name, "abort the disk copy of", func(d *libvirt.Domain) error {
			return d.BlockJobAbort(m.Target, 0)
		})
		if used, unknown := InUse(ctx, h, []string{m.To}, ""); isVolume && !used && unknown == nil {
			_ = deleteVolume(ctx, h, m) // The first error is the one to report.
		} else if !isVolume {
			removeIfUnused(ctx, h, m.To)
		}
	}
	if m.Pool != "" { // Then libvirt's tools show the new file.
		_ = withPool(ctx, h, m.Pool, func(p *libvirt.StoragePool) error { return p.Refresh(0) })
	}
	return err
}

// RemoveRelocated deletes the old image of a relocated disk, unless it is the user's or may still be in use. After the
// last disk it also deletes the directory. Whatever remains is listed by hamgr status.
func RemoveRelocated(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) {
	dir := filepath.Dir(m.From)
	if dependent, err := storage.Dependent(dir); m.Kept || err != nil || dependent != "" {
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
		_ = storage.RemoveImage(path)
	}
}
