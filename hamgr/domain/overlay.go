package domain

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// A disk on shared storage is not copied as a whole: its host and the backup both reach the image. While the guest is
// protected it writes to an overlay, an image on a disk of its host's own, and nobody writes to the shared one. So a copy
// of the overlay is all that a backup needs, and a host that was only cut off damages nothing. Merge puts
// what the guest has written into the shared image.

// Images says where images are.
type Images struct {
	Own    string   // the directory with those that hamgr makes: overlays, and what restored guests run from
	Shared []string // directories and devices that all hosts reach, besides those on file systems for that
}

// isOverlay says that an image is an overlay of Overlay's, or of a replica. One that somebody has put over a disk which
// hamgr has made is none.
func (i Images) isOverlay(d Disk, is image) bool {
	own := filepath.Clean(i.Own) + "/"
	return is.Backing != nil && strings.HasPrefix(d.Image.Path, own) && filepath.Base(d.Image.Path) == overlayName(d.Target) && !strings.HasPrefix(is.BackingFile, own)
}

func overlayName(target string) string { return target + ".qcow2" }

// sharedFS are file systems that several hosts have at once, by the number that the kernel gives them
// (statfs(2)).
var sharedFS = map[uint32]string{
	unix.NFS_SUPER_MAGIC: "NFS", unix.SMB_SUPER_MAGIC: "SMB", unix.SMB2_SUPER_MAGIC: "SMB", unix.CIFS_SUPER_MAGIC: "SMB",
	unix.CEPH_SUPER_MAGIC: "CephFS", unix.OCFS2_SUPER_MAGIC: "OCFS2", 0x01161970: "GFS2",
}

// sharedOn is what a file is on, if other hosts reach it, too.
func (h *Host) sharedOn(ctx context.Context, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", nil
	}
	for _, dir := range h.Images.Shared {
		if dir = filepath.Clean(dir); path == dir || strings.HasPrefix(path, dir+"/") {
			return dir, nil
		}
	}
	if entry := h.sharedByAlias(ctx, path); entry != "" {
		return entry, nil
	}
	fs, err := bounded(ctx, "inspect the file system of "+path, func() (fs unix.Statfs_t, err error) {
		return fs, unix.Statfs(path, &fs)
	})
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return sharedFS[uint32(fs.Type)], nil
}

// Overlay puts overlays in dir over the disks of a guest that take one. All of them get theirs, or none.
func (h *Host) Overlay(ctx context.Context, name, dir string, disks []Disk) error {
	def := libvirtxml.DomainSnapshot{Disks: &libvirtxml.DomainSnapshotDisks{}}
	var overlays []string
	for _, d := range disks {
		disk := libvirtxml.DomainSnapshotDisk{Name: d.Target, Snapshot: "no"}
		if d.TakesOverlay() {
			disk.Snapshot, disk.Driver = "external", &libvirtxml.DomainDiskDriver{Type: "qcow2"}
			overlays = append(overlays, filepath.Join(dir, overlayName(d.Target)))
			disk.Source = &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: overlays[len(overlays)-1]}}
		}
		def.Disks.Disks = append(def.Disks.Disks, disk)
	}
	text, err := xml.Marshal(def)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(dir, 0o711); err != nil { // QEMU has a user of its own, and has to pass
		return fmt.Errorf("directory for overlays: %w", err)
	}
	for _, path := range overlays {
		if err := storage.Record(dir, filepath.Base(path)); err != nil {
			return fmt.Errorf("directory for overlays: %w", err)
		}
	}
	if err := h.makeEmpty(ctx, name, overlays); err != nil {
		return err
	}
	err = h.on(ctx, name, "create overlays for the shared disks of", func(d *libvirt.Domain) error {
		const flags = libvirt.DOMAIN_SNAPSHOT_CREATE_DISK_ONLY | libvirt.DOMAIN_SNAPSHOT_CREATE_NO_METADATA | libvirt.DOMAIN_SNAPSHOT_CREATE_ATOMIC
		s, err := d.CreateSnapshotXML(string(text), flags)
		if err != nil {
			return err
		}
		return s.Free()
	})
	if err != nil {
		for _, path := range overlays {
			if st, e := os.Stat(path); e == nil && st.Size() == 0 {
				_ = os.Remove(path)
			}
		}
		storage.RemoveEmpty(dir)
		return fmt.Errorf("create overlays for the disks of %s on shared storage: %w; alternatively, protect it with --copy-shared", name, err)
	}
	return nil
}

// Merge puts what a guest that runs here has written to its overlays into the shared images, to which it writes from then
// on. It may take as long as the storage needs; the guest runs meanwhile. It returns the overlays that nobody needs any more, also
// with an error. After one, or if it was interrupted, it can be called again.
func (h *Host) Merge(ctx context.Context, name, uuid string) (merged []string, err error) {
	i, err := h.Inspect(ctx, name)
	if errors.Is(err, ErrNoDomain) {
		return nil, nil
	}
	if err != nil || i.UUID != uuid || !i.Running() {
		return nil, err
	}
	disks, err := h.Disks(ctx, i)
	if err != nil {
		return nil, err
	}
	for _, d := range disks {
		if d.Backing == nil {
			continue
		}
		err := allowWrites(ctx, uuid, d.Backing.Path)
		if err == nil {
			err = h.merge(ctx, name, d.Target)
		}
		if err != nil {
			return merged, fmt.Errorf("disk %s of %s could not be merged into %s: %w", d.Target, name, d.Backing.Path, err)
		}
		merged = append(merged, d.Image.Path)
	}
	return merged, nil
}

func (h *Host) merge(ctx context.Context, name, target string) error {
	return h.runBlockJob(ctx, name, blockJob{
		operation: "merge disk " + target + " of",
		disk:      target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT,
		start: func(d *libvirt.Domain) error {
			return d.BlockCommit(target, "", "", 0, libvirt.DOMAIN_BLOCK_COMMIT_ACTIVE|libvirt.DOMAIN_BLOCK_COMMIT_SHALLOW)
		},
	})
}

// stat notes by what another host knows an image again.
func stat(ctx context.Context, i *Image) error {
	if !filepath.IsAbs(i.Path) {
		return nil
	}
	st, err := bounded(ctx, "look at "+i.Path, func() (st unix.Stat_t, err error) { return st, unix.Stat(i.Path, &st) })
	if err != nil {
		return fmt.Errorf("%s: %w", i.Path, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		i.Inode = st.Ino
	}
	return nil
}

// backingMisfits: an image of the same name on a disk of this host's own would be another guest's, or an old copy.
func backingMisfits(disks []Disk) (list []string) {
	for _, d := range disks {
		if d.Backing == nil || !filepath.IsAbs(d.Backing.Path) {
			continue
		}
		var st unix.Stat_t
		switch err := unix.Stat(d.Backing.Path, &st); {
		case err != nil:
			list = append(list, fmt.Sprintf("%s, the guest's disk %s, cannot be reached (%v); mount the shared storage here as on the guest's host, or protect the guest with --copy-shared", d.Backing.Path, d.Target, err))
		case d.Backing.Inode != 0 && st.Ino != d.Backing.Inode:
			list = append(list, fmt.Sprintf("%s is not the same file as on the guest's host, where it is the guest's disk %s; mount the shared storage here too, or protect the guest with --copy-shared", d.Backing.Path, d.Target))
		}
	}
	return list
}

// profiles are AppArmor's, one for each guest, and beside each a file with the guest's own files, which libvirt writes.
const profiles = "/etc/apparmor.d/libvirt/"

// allowWrites has AppArmor let the guest's QEMU write to an image that lay below an overlay when the guest began. libvirt before 12.1
// forbids that in the guest's profile, and a rule that allows it, which libvirt adds for a merge, does not change that.
func allowWrites(ctx context.Context, uuid, path string) error {
	profile := profiles + "libvirt-" + uuid
	rules, err := os.ReadFile(profile + ".files")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	now, changed := withoutDenial(string(rules), path)
	if !changed {
		return nil
	}
	if err := os.WriteFile(profile+".files", []byte(now), 0o644); err != nil {
		return err
	}
	if text, err := exec.CommandContext(ctx, "apparmor_parser", "-r", profile).CombinedOutput(); err != nil {
		return fmt.Errorf("load the guest's AppArmor profile: %w: %s", err, text)
	}
	return nil
}

// withoutDenial takes the rule out that forbids to write to a file.
func withoutDenial(rules, path string) (string, bool) {
	denial := fmt.Sprintf(`deny "%s" w,`, path)
	lines := strings.SplitAfter(rules, "\n")
	left := slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return strings.TrimSpace(l) == denial })
	return strings.Join(left, ""), len(left) < len(lines)
}
