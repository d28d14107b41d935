package image

import (
	"context"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage"
)

// A disk on shared storage is not replicated in full, because the backup host can read the image too. While the guest
// is protected, it writes to a qcow2 overlay on its host's local disk, and the shared image is read-only. Only the
// overlay is replicated, and a host that was merely isolated cannot corrupt the shared image. When protection ends,
// MergeOverlays writes the changes back.

func overlayName(target string) string { return target + ".qcow2" }

// isOverlay reports whether a disk's top image is an overlay from CreateOverlays, or a replica of one. An overlay that
// a user has created on top of one of hamgr's images is not.
func isOverlay(images virt.Images, d Disk, top imageInfo) bool {
	diskDir := filepath.Clean(images.Own) + "/"
	ours := strings.HasPrefix(d.Image.Path, diskDir) && filepath.Base(d.Image.Path) == overlayName(d.Target)
	return ours && top.Backing != nil && !strings.HasPrefix(top.BackingFile, diskDir)
}

// CreateOverlays atomically switches the shared disks of a running guest to new overlays in dir.
func CreateOverlays(ctx context.Context, h *virt.Host, name, dir string, disks []Disk) error {
	snapshot, overlays := overlaySnapshot(dir, disks)
	text, err := xml.Marshal(snapshot)
	if err != nil {
		return err
	}
	if err := createOverlayFiles(ctx, h, name, dir, overlays); err != nil {
		return err
	}

	err = h.WithDomain(ctx, name, "create overlays for the shared disks of", func(d *libvirt.Domain) error {
		s, err := d.CreateSnapshotXML(string(text), libvirt.DOMAIN_SNAPSHOT_CREATE_DISK_ONLY|
			libvirt.DOMAIN_SNAPSHOT_CREATE_NO_METADATA|libvirt.DOMAIN_SNAPSHOT_CREATE_ATOMIC)
		if err != nil {
			return err
		}
		return s.Free()
	})
	if err != nil {
		removeUnusedOverlays(dir, overlays)
		return fmt.Errorf("%w; alternatively, protect it without --overlay", err)
	}
	return nil
}

// removeUnusedOverlays cleans up after a failed snapshot.
func removeUnusedOverlays(dir string, overlays []string) {
	for _, path := range overlays {
		if st, err := os.Stat(path); err == nil && st.Size() == 0 { // QEMU may be using a file that is not empty.
			_ = os.Remove(path)
		}
	}
	storage.RemoveEmpty(dir)
}

// overlaySnapshot returns an external snapshot of the disks that need an overlay, and the paths of those overlays.
func overlaySnapshot(dir string, disks []Disk) (snapshot libvirtxml.DomainSnapshot, overlays []string) {
	snapshot.Disks = &libvirtxml.DomainSnapshotDisks{}
	for _, d := range disks {
		disk := libvirtxml.DomainSnapshotDisk{Name: d.Target, Snapshot: "no"}
		if d.TakesOverlay() {
			path := filepath.Join(dir, overlayName(d.Target))
			disk.Snapshot, disk.Source = "external", fileSource(path)
			disk.Driver = &libvirtxml.DomainDiskDriver{Type: "qcow2"}
			overlays = append(overlays, path)
		}
		snapshot.Disks.Disks = append(snapshot.Disks.Disks, disk)
	}
	return snapshot, overlays
}

func fileSource(path string) *libvirtxml.DomainDiskSource {
	return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}
}

// createOverlayFiles creates empty files that the guest's QEMU can write to. It first lists each in the directory's
// manifest, because hamgr deletes only the files that are listed there.
func createOverlayFiles(ctx context.Context, h *virt.Host, name, dir string, paths []string) error {
	if err := durable.MkdirAll(dir, 0o711); err != nil { // QEMU's user must be able to traverse it.
		return fmt.Errorf("directory for overlays: %w", err)
	}
	for _, path := range paths {
		if err := storage.Record(dir, filepath.Base(path)); err != nil {
			return fmt.Errorf("directory for overlays: %w", err)
		}
		f, err := safepath.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return fmt.Errorf("create an overlay file: %w", err)
		}
		f.Close()
	}
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	return h.ChownToQEMU(ctx, i.Domain, paths)
}
