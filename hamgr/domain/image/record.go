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

	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
)

// diskRecord is the stored record of one guest's newest images. Records are keyed by the guest's name, because a tool
// that redefines a guest may change its UUID.
type diskRecord struct {
	Disks      map[string]Image `json:"disks"`           // the newest images, by target
	Older      []string         `json:"older,omitempty"` // outdated images that the guest has been started from since
	Run        string           `json:"run"`             // the virt.Run that used Disks
	Generation uint64           `json:"generation"`      // LastRun.Generation at that time
	// Replaced means that the images may have been exchanged without hamgr, and that the cluster does not know yet.
	Replaced bool `json:"replaced,omitempty"`
	// KeepsReplica means that the guest's replica may have data that the images lack. It becomes Replaced when the next
	// session begins, or when the protection has ended.
	KeepsReplica bool `json:"keeps_replica,omitempty"`

	// Identities tells a deleted image from one whose storage is not mounted. Its keys are paths in Disks.
	Identities map[string]storageid.ID `json:"identities,omitempty"`
	// Contents recognizes the regular files in Disks on any file system. Releases below level 10 ignore it, and drop it
	// when they change the record.
	Contents map[string]content `json:"contents,omitempty"`
	// Fingerprints recognizes the data of the files and devices in Disks.
	Fingerprints map[string]fingerprint `json:"fingerprints,omitempty"`
	// Undecided lists the images that the guest has been given since, and that may be older or newer than Disks.
	Undecided []string `json:"undecided,omitempty"`
	// Readdressed has the new names of network disks in Disks, which the user has confirmed during Run.
	Readdressed map[string]string `json:"readdressed,omitempty"`
	// Sources has a <disk> element for each image in Disks that has no path, with what QEMU needs to open the image.
	Sources map[string]string `json:"sources,omitempty"`
	// AllKinds is false in the records of releases that ignored network disks.
	AllKinds bool `json:"all_kinds,omitempty"`
	// Revert is set while the images may be partly reverted to a snapshot.
	Revert *Revert `json:"revert,omitempty"`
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
		highest = max(highest, r.Generation)
		err = errors.Join(err, unread)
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

// resolve replaces the names of volumes, which releases below level 6 recorded, with their paths.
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

// ForgetNewest deletes the record of a guest that has arrived without running. It describes an earlier stay, and only a
// run would update it.
func ForgetNewest(h *virt.Host, name string) error { return durable.Remove(recordPath(h, name)) }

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

// nilIfEmpty returns the map as it will be after it has been stored and loaded.
func nilIfEmpty[K comparable, V any](m map[K]V) map[K]V {
	if len(m) == 0 {
		return nil
	}
	return m
}
