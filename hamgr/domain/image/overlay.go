package image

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

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// isOverlay says that an image is an overlay of Overlay's, or of a replica. One that somebody has put over a disk which
// hamgr has made is none.
func isOverlay(i virt.Images, d Disk, is imageInfo) bool {
	own := filepath.Clean(i.Own) + "/"
	return is.Backing != nil && strings.HasPrefix(d.Image.Path, own) && filepath.Base(d.Image.Path) == overlayName(d.Target) && !strings.HasPrefix(is.BackingFile, own)
}

func overlayName(target string) string { return target + ".qcow2" }

// CreateOverlays puts overlays in dir over the disks of a guest that take one. All of them get theirs, or none.
func CreateOverlays(ctx context.Context, h *virt.Host, name, dir string, disks []Disk) error {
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
	if err := makeEmpty(ctx, h, name, overlays); err != nil {
		return err
	}
	err = h.WithDomain(ctx, name, "create overlays for the shared disks of", func(d *libvirt.Domain) error {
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

// MergeOverlays puts what a guest that runs here has written to its overlays into the shared images, to which it writes from then
// on. It may take as long as the storage needs; the guest runs meanwhile. It returns the overlays that nobody needs any more, also
// with an error. After one, or if it was interrupted, it can be called again.
func MergeOverlays(ctx context.Context, h *virt.Host, name, uuid string) (merged []string, err error) {
	i, err := h.Inspect(ctx, name)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil, nil
	}
	if err != nil || i.UUID != uuid || !i.Running() {
		return nil, err
	}
	disks, err := Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	for _, d := range disks {
		if d.Backing == nil {
			continue
		}
		err := allowWrites(ctx, uuid, d.Backing.Path)
		if err == nil {
			err = mergeOverlay(ctx, h, name, d.Target)
		}
		if err != nil {
			return merged, fmt.Errorf("disk %s of %s could not be merged into %s: %w", d.Target, name, d.Backing.Path, err)
		}
		merged = append(merged, d.Image.Path)
	}
	return merged, nil
}

func mergeOverlay(ctx context.Context, h *virt.Host, name, target string) error {
	return runBlockJob(ctx, h, name, blockJob{
		operation: "merge disk " + target + " of",
		disk:      target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT,
		start: func(d *libvirt.Domain) error {
			return d.BlockCommit(target, "", "", 0, libvirt.DOMAIN_BLOCK_COMMIT_ACTIVE|libvirt.DOMAIN_BLOCK_COMMIT_SHALLOW)
		},
	})
}

// FillInode notes by what another host knows an image again.
func FillInode(ctx context.Context, i *Image) error {
	if !filepath.IsAbs(i.Path) {
		return nil
	}
	st, err := virt.Bounded(ctx, "look at "+i.Path, func() (st unix.Stat_t, err error) { return st, unix.Stat(i.Path, &st) })
	if err != nil {
		return fmt.Errorf("%s: %w", i.Path, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		i.Inode = st.Ino
	}
	return nil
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

// makeEmpty makes files that QEMU can write to, for libvirt to fill.
func makeEmpty(ctx context.Context, h *virt.Host, name string, paths []string) error {
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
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
