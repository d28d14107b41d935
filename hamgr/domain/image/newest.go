package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// After a failover or a move, a guest runs from copies of its disks, and hamgr updates its definition accordingly. A
// configuration management tool may later redefine the guest with its original images, so that the next start would
// silently roll it back. To detect that, each host records which images each of its guests ran from last.

// LastRun is where a guest ran last, according to the cluster's state. It is zero if the guest was never protected.
type LastRun struct {
	Host       string
	UUID       string // another guest may have taken the name since
	Generation uint64
	// Released means that the guest was running when its protection ended. Its overlays were then merged, so its
	// images on shared storage are up to date.
	Released bool
	// AwaitsSession means that the guest is protected, and that the caller is not about to begin a session.
	AwaitsSession bool
}

// ErrNotRecorded means that the report of CheckNewest is valid, but that the record could not be updated.
var ErrNotRecorded = errors.New("record the guest's newest disks")

// CheckNewest compares the images that a guest runs from, and those in its definition, with the record of its newest
// images, and updates that record. It reports no disks for a standby. thisHost is the name of this host. With
// acceptCurrent, the guest's current images become its newest, whatever the record says.
// Errors: virt.ErrNoDomain, ErrNotRecorded, ErrReverting.
func CheckNewest(ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string,
	acceptCurrent bool,
) (report apiv1.GuestDisks, err error) {
	if acceptCurrent {
		if err := prepareRollback(ctx, h, name, last, thisHost); err != nil && !errors.Is(err, ErrReverting) {
			return report, err
		}
	}

	report = apiv1.GuestDisks{Domain: name, Node: thisHost, Disks: []apiv1.DiskFile{}}
	var c comparison
	err = h.WithDomain(ctx, name, "inspect the disks of", func(d *libvirt.Domain) error {
		live, persistent, err := resolvedXML(ctx, h, d)
		if err != nil || live != nil && virt.IsStandby(live) {
			return err
		}
		run, err := virt.RunOf(d, name)
		if err != nil {
			return err
		}
		stored, err := loadRecord(recordPath(h, name))
		if err != nil {
			return err
		}
		if stored.Revert != nil && !stored.Revert.Done && !acceptCurrent {
			return stored.Revert.Pending()
		}
		if err := stored.resolve(ctx, h); err != nil {
			return err
		}

		c = comparison{
			record: stored, run: run, last: last, uuid: persistent.UUID, thisHost: thisHost, diskDir: h.Images.Own,
			defined: writableImages(persistent), sources: pathlessSources(persistent, live),
		}
		if len(stored.Disks) == 0 {
			c.noCopies = hasNoCopies(h.Images.Own, persistent.UUID)
		}
		if live != nil {
			c.running = writableImages(live)
			c.sharedAndCurrent = last.Released && allShared(ctx, h, c.running)
		}
		if acceptCurrent {
			c.record = diskRecord{
				Disks: c.running, Run: run.ID, Generation: last.Generation, Replaced: true, AllKinds: true,
				Readdressed: c.readdressed(),
			}
			if run.ID == "" {
				c.record.Disks = c.defined
			}
		}

		updated := c.evaluate(&report)
		updated.Fingerprints = c.record.Fingerprints
		updated.Replaced, updated.KeepsReplica = c.whenToKeep(updated.Replaced)
		report.Replaced, c.record = updated.Replaced, updated
		if reflect.DeepEqual(updated, stored) || len(updated.Disks) == 0 {
			return nil
		}
		stored.Contents = updated.Contents // They can wait, so a full disk_dir does not fail the check after a shutdown.
		if err := updated.save(recordPath(h, name)); err != nil && !reflect.DeepEqual(updated, stored) {
			return fmt.Errorf("%w: %w", ErrNotRecorded, err)
		}
		return nil
	})
	if err == nil || errors.Is(err, ErrNotRecorded) {
		err = cmp.Or(err, c.checkData(ctx, h, &report))
	}
	return report, err
}

// whenToKeep returns the next Replaced and KeepsReplica of the record. The report of replaced images keeps only the
// copies of earlier generations. That of the replica may not have ended yet, so the next session repeats the report.
func (c comparison) whenToKeep(replaced bool) (now, later bool) {
	if !c.last.AwaitsSession {
		return replaced || c.record.KeepsReplica, false
	}
	beforeSession := len(c.record.Disks) > 0 && (c.run.ID == "" || c.run.ID != c.record.Run)
	return replaced, c.record.KeepsReplica || replaced && beforeSession
}

// hasNoCopies reports whether disk_dir is known to have no directory for a guest.
func hasNoCopies(diskDir, uuid string) bool {
	entries, err := os.ReadDir(diskDir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == "."+uuid })
}

// allShared reports whether there are images, and all of them are known to be on shared storage.
func allShared(ctx context.Context, h *virt.Host, images map[string]Image) bool {
	for _, i := range images {
		if storage, err := SharedOn(ctx, h, i.Path); err != nil || storage == "" {
			return false
		}
	}
	return len(images) > 0
}

// AcknowledgeReplaced clears the Replaced flag that CheckNewest reports. Call it once the cluster has been told.
func AcknowledgeReplaced(ctx context.Context, h *virt.Host, name string) error {
	return changeRecord(ctx, h, name, func(r *diskRecord) { r.Replaced = false })
}

// KeepReplica records that a guest's replica may have data that its images lack. CheckNewest then reports the images as
// replaced before the next session.
func KeepReplica(ctx context.Context, h *virt.Host, name string) error {
	return changeRecord(ctx, h, name, func(r *diskRecord) { r.KeepsReplica = true })
}

func changeRecord(ctx context.Context, h *virt.Host, name string, change func(*diskRecord)) error {
	// WithDomain serializes this with CheckNewest.
	return h.WithDomain(ctx, name, "record the disks of", func(*libvirt.Domain) error {
		r, err := loadRecord(recordPath(h, name))
		if err != nil {
			return err
		}
		change(&r)
		return r.save(recordPath(h, name))
	})
}
