package definition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// A guest that has moved runs in a QEMU that was started as a standby, with "-incoming defer". libvirt cannot remove that
// argument from the live definition, and copies it into each snapshot. So does an owner who defines a guest or a clone
// from the output of virsh dumpxml. A QEMU that is started from such a copy waits forever, so this file corrects them.
//
// Saved memory needs no correction, because libvirt passes the same argument to load it. Neither do checkpoints, whose
// definitions are never started.

// snapshotDir is where libvirt stores the metadata of snapshots, in a directory for each domain. Tests replace it.
var snapshotDir = "/var/lib/libvirt/qemu/snapshot"

// cleanDefinition removes hamgr's additions from a domain's persistent definition.
func cleanDefinition(ctx context.Context, h *virt.Host, name string) error {
	old, err := h.PersistentDefinition(ctx, name)
	if err != nil || old == "" {
		return err
	}
	t, err := guestxml.ReadTree(old)
	if err != nil {
		return err
	}
	needsSharedMemory := t.FindElement("devices/filesystem/driver[@type='virtiofs']") != nil ||
		t.FindElement("devices/*[@type='vhostuser']") != nil
	if !virt.RemoveAdditions(t, needsSharedMemory) {
		return nil
	}
	return h.Redefine(ctx, name, old, t.String())
}

// CleanSnapshots removes hamgr's additions from a domain's snapshots. Those of a guest on an overlay also get the name that
// the image below it really has, because a revert would stop the guest and then not find that image.
func CleanSnapshots(ctx context.Context, h *virt.Host, name string) error {
	return EditSnapshots(ctx, h, name, func(snapshot *etree.Element) bool {
		renamed := image.UseSetAsideNames(h, guestxml.Tree{Element: snapshot.SelectElement("domain").NotNil()})
		return cleanSnapshot(snapshot) || renamed
	})
}

// cleanSnapshot keeps the kind of memory that the guest was running with, because libvirt refuses to change that.
// Deleting the snapshot's metadata and creating it again would get around it, but would hide the snapshot for a moment.
func cleanSnapshot(snapshot *etree.Element) (changed bool) {
	for tag, keepMemory := range map[string]bool{"domain": true, "inactiveDomain": false} {
		if e := snapshot.SelectElement(tag); e != nil {
			changed = virt.RemoveAdditions(guestxml.Tree{Element: e}, keepMemory) || changed
		}
	}
	return changed
}

// EditSnapshots redefines those snapshots of a domain that edit changes. An error for one does not affect the others.
func EditSnapshots(ctx context.Context, h *virt.Host, name string, edit func(*etree.Element) (changed bool)) error {
	return h.WithDomain(ctx, name, "update the snapshots of", func(d *libvirt.Domain) error {
		snapshots, err := d.ListAllSnapshots(0)
		if len(snapshots) > 1 { // A new snapshot must not wait for the others.
			if current, err := d.SnapshotCurrent(0); err == nil {
				snapshots = slices.Insert(snapshots, 0, *current)
			}
		}
		for i := range snapshots {
			if failure := editSnapshot(d, &snapshots[i], edit); !virt.HasCode(failure, libvirt.ERR_NO_DOMAIN_SNAPSHOT) {
				err = errors.Join(err, failure)
			}
			_ = snapshots[i].Free()
		}
		return err
	})
}

// FlushSnapshots makes a domain's snapshots and its definition survive a power cut. libvirt flushes only the files.
func FlushSnapshots(name string) error {
	err := virt.FlushDefinitions()
	for _, dir := range []string{filepath.Join(snapshotDir, name), snapshotDir} {
		if failure := durable.SyncDir(dir); !errors.Is(failure, fs.ErrNotExist) {
			err = errors.Join(err, failure)
		}
	}
	return err
}

// CheckSnapshotSpace must precede a change of a snapshot's metadata. libvirt forgets a snapshot if it cannot write that.
func CheckSnapshotSpace() error {
	const reserve = 1 << 20
	var space unix.Statfs_t
	if unix.Statfs(snapshotDir, &space) == nil && space.Blocks > 0 && space.Bfree*uint64(space.Bsize) < reserve {
		return fmt.Errorf("%s is full", snapshotDir)
	}
	return nil
}

// snapshotOwner is the part of libvirt.Domain that editSnapshot uses.
type snapshotOwner interface {
	GetJobInfo() (*libvirt.DomainJobInfo, error)
	CreateSnapshotXML(xml string, flags libvirt.DomainSnapshotCreateFlags) (*libvirt.DomainSnapshot, error)
}

func editSnapshot(d snapshotOwner, s *libvirt.DomainSnapshot, edit func(*etree.Element) bool) error {
	old, err := s.GetXMLDesc(libvirt.DOMAIN_SNAPSHOT_XML_SECURE)
	if err != nil {
		return err
	}
	t, err := guestxml.ReadTree(old)
	if err != nil || !edit(t.Element) {
		return err
	}

	if err := CheckSnapshotSpace(); err != nil {
		return err
	}
	// The redefinition would wait for a deletion that is in progress, and then bring the snapshot back.
	if job, err := d.GetJobInfo(); err == nil && job.Type != libvirt.DOMAIN_JOB_NONE {
		return errors.New("libvirt is running a job for the guest")
	}
	switch now, err := s.GetXMLDesc(libvirt.DOMAIN_SNAPSHOT_XML_SECURE); {
	case err != nil:
		return err
	case now != old:
		return errors.New("a snapshot was changed concurrently")
	}

	updated, err := d.CreateSnapshotXML(t.String(), libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE)
	if err != nil {
		return err
	}
	return updated.Free()
}
