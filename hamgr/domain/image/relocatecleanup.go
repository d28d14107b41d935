package image

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// RemoveRelocated deletes the old image of a relocated disk once a guest runs from the new one, unless it is the user's,
// has snapshots or may still be in use. After the last disk it also deletes the directory. Whatever remains is listed by
// hamgr disks.
func RemoveRelocated(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) {
	dir := filepath.Dir(m.From)
	if m.Kept || !slices.Contains(storage.Made(dir), m.From) || !runsFromNewImage(ctx, h, m) {
		return
	}
	if checkNoSnapshots(ctx, m.Target, m.From) != nil {
		return
	}
	if dependent, err := storage.Dependent(dir); err != nil || dependent != "" {
		return
	}
	if used, err := InUse(ctx, h, []string{m.From}, ""); err != nil || used {
		return
	}
	_ = storage.RemoveImage(m.From) // After an error, the file keeps the directory.

	files, err := storage.Files(dir)
	if err != nil || slices.ContainsFunc(files, IsDiskFile) { // This also keeps a disk that was detached.
		return
	}
	if used, err := InUse(ctx, h, files, ""); err == nil && !used {
		_, _ = storage.Remove(dir)
		_ = os.Remove(filepath.Dir(dir)) // This succeeds only if the guest has no other generation.
	}
}

// runsFromNewImage reports whether a guest is known to run from m.To, and that image would survive a power cut.
func runsFromNewImage(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) bool {
	const active = libvirt.CONNECT_LIST_DOMAINS_ACTIVE
	users, err := virt.CollectDomains(ctx, h, active, func(d *libvirt.Domain) (_ any, uses bool) {
		live, err := virt.ParseDomain(d, 0)
		return nil, err == nil && SameImage(stateOfDisk(live, m.Target).source, m.To)
	})
	if err != nil || len(users) == 0 {
		return false
	}
	if isVolume(m) { // A volume cannot be deleted while QEMU has it open.
		return true
	}

	return changeStorage(ctx, m.To, func() error {
		if err := lookFor(m.To); err != nil {
			return err
		}
		return asuser.OrOwner(m.To, func() error { return durable.SyncDir(filepath.Dir(m.To)) })
	}) == nil
}

// IsDiskFile reports whether a file in disk_dir holds a disk, as opposed to metadata, UEFI variables or a TPM state.
func IsDiskFile(path string) bool {
	ext := filepath.Ext(path)
	return (ext == ".raw" || ext == ".qcow2") && !IsFirmwareTarget(strings.TrimSuffix(filepath.Base(path), ext))
}
