package image

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/storage"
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
}

// diskRecord is the stored record of one guest's newest images. Records are keyed by the guest's name, because a tool
// that redefines a guest may change its UUID.
type diskRecord struct {
	Disks      map[string]Image `json:"disks"`           // the newest images, by target
	Older      []string         `json:"older,omitempty"` // outdated images that the guest has been started from since
	Run        string           `json:"run"`             // the virt.Run that used Disks
	Generation uint64           `json:"generation"`      // LastRun.Generation at that time
	// Replaced means that the images may have been exchanged without hamgr, and that the cluster does not know yet.
	Replaced bool `json:"replaced,omitempty"`

	// Identities tells a deleted image from one whose storage is not mounted. Its keys are paths in Disks.
	Identities map[string]presence.ID `json:"identities,omitempty"`
	// Sources has a <disk> element for each image in Disks that has no path, with what QEMU needs to open the image.
	Sources map[string]string `json:"sources,omitempty"`
	// AllKinds is false in the records of releases that ignored network disks.
	AllKinds bool `json:"all_kinds,omitempty"`
}

// mayHaveMissed reports whether the guest may have run from an image without a trace in the record.
func (r diskRecord) mayHaveMissed(id string) bool { return !r.AllKinds && isNetworkID(id) }

const recordDirName = "newest"

func recordDir(h *virt.Host) string { return filepath.Join(h.Images.Own, recordDirName) }

// RecordedGeneration returns the highest generation in the records of a disk_dir. A new cluster must continue above it,
// or it would not notice that a guest has run elsewhere since a record was written.
func RecordedGeneration(diskDir string) (highest uint64, err error) {
	entries, err := os.ReadDir(filepath.Join(diskDir, recordDirName))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	for _, entry := range entries {
		r, unread := loadRecord(filepath.Join(diskDir, recordDirName, entry.Name()))
		highest, err = max(highest, r.Generation), errors.Join(err, unread)
	}
	return highest, err
}

// recordPath hashes the guest's name, which can be as long as the longest file name.
func recordPath(h *virt.Host, name string) string { return recordPathIn(h.Images.Own, name) }

func recordPathIn(diskDir, name string) string {
	return filepath.Join(diskDir, recordDirName, fmt.Sprintf("%x", sha256.Sum256([]byte(name))))
}

func (r diskRecord) save(path string) error { return durable.Record[diskRecord](path).Store(r) }

// loadRecord fails if the record cannot be read, because it may be the only record of the newest disks. A damaged
// record will never be readable, so it counts as missing, and the guest's disks count as possibly replaced.
func loadRecord(path string) (diskRecord, error) {
	r, _, err := durable.Record[diskRecord](path).Load()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return r, err
	}
	return r, nil
}

// resolve replaces the names of volumes, which earlier releases recorded, with their paths.
func (r diskRecord) resolve(ctx context.Context, h *virt.Host) (err error) {
	pathOf := func(name string) string {
		if isNetworkID(name) {
			return name
		}
		at, locateErr := volume.Locate(ctx, h, name)
		err = errors.Join(err, locateErr)
		return cmp.Or(at.Path, name)
	}
	for target, image := range r.Disks {
		image.Path = pathOf(image.Path)
		r.Disks[target] = image
	}
	for i, name := range r.Older {
		r.Older[i] = pathOf(name)
	}
	return err
}

// HasLeft reports whether a guest has been seen running without any of the files of a copy in disk_dir, since the copy was
// made. That happens after virsh blockcopy, and the copy is outdated from then on.
func HasLeft(diskDir, name string, generation uint64, files []string) (bool, error) {
	r, err := loadRecord(recordPathIn(diskDir, name))
	if err != nil || r.Run == "" || r.Generation <= generation {
		return false, err
	}
	for _, image := range r.Disks {
		linksToIt := func(file string) bool { return storage.DataOf(file) == image.Path }
		if virt.GenerationOf(diskDir, image.Path) == generation || slices.ContainsFunc(files, linksToIt) {
			return false, nil
		}
	}
	return true, nil
}

// ErrNotRecorded means that the report of CheckNewest is valid, but that the record could not be updated.
var ErrNotRecorded = errors.New("record the guest's newest disks")

// CheckNewest compares the images that a guest runs from, and those in its definition, with the record of its newest
// images, and updates that record. It reports no disks for a standby. thisHost is the name of this host. With
// acceptCurrent, the guest's current images become its newest, whatever the record says.
// Errors: virt.ErrNoDomain, ErrNotRecorded.
func CheckNewest(ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string,
	acceptCurrent bool,
) (report apiv1.GuestDisks, err error) {
	if acceptCurrent {
		if err := prepareRollback(ctx, h, name, last, thisHost); err != nil {
			return report, err
		}
	}
	report = apiv1.GuestDisks{Domain: name, Node: thisHost, Disks: []apiv1.DiskFile{}}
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
		if err == nil {
			err = stored.resolve(ctx, h)
		}
		if err != nil {
			return err
		}
		c := comparison{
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
			c.record = diskRecord{Disks: c.running, Run: run.ID, Generation: last.Generation, Replaced: true, AllKinds: true}
			if run.ID == "" {
				c.record.Disks = c.defined
			}
		}
		updated := c.evaluate(&report)
		if reflect.DeepEqual(updated, stored) || len(updated.Disks) == 0 {
			return nil
		}
		if err := updated.save(recordPath(h, name)); err != nil {
			return fmt.Errorf("%w: %w", ErrNotRecorded, err)
		}
		return nil
	})
	return report, err
}

// hasNoCopies reports whether disk_dir is known to have no directory for a guest.
func hasNoCopies(diskDir, uuid string) bool {
	entries, err := os.ReadDir(diskDir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == "."+uuid })
}

// prepareRollback renews the VM generation ID of a guest that is off and will start from outdated images.
func prepareRollback(ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string) error {
	report, err := CheckNewest(ctx, h, name, last, thisHost, false)
	if err != nil || report.Running || report.Problem() == "" {
		return err
	}
	return RenewGenerationID(ctx, h, name)
}

// RenewGenerationID gives a guest's definition a new VM generation ID, if it has one.
func RenewGenerationID(ctx context.Context, h *virt.Host, name string) error {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil || !t.RenewGenerationID() {
		return err
	}
	return h.Redefine(ctx, name, text, t.String())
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
	// WithDomain serializes this with CheckNewest.
	return h.WithDomain(ctx, name, "record the disks of", func(*libvirt.Domain) error {
		r, err := loadRecord(recordPath(h, name))
		if err != nil {
			return err
		}
		r.Replaced = false
		return r.save(recordPath(h, name))
	})
}

// PruneRecords deletes the records of all guests except the named ones.
func PruneRecords(h *virt.Host, keepNames []string) {
	keep := map[string]bool{}
	for _, name := range keepNames {
		keep[recordPath(h, name)] = true
	}
	files, _ := filepath.Glob(filepath.Join(recordDir(h), "*"))
	for _, path := range files {
		name, temporary := durable.Replaces(path)
		beingWritten := temporary && keep[filepath.Join(recordDir(h), name)]
		if !keep[path] && !beingWritten {
			_ = os.Remove(path)
		}
	}
}
