package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// A guest's own images are those that its owner has given it, as opposed to hamgr's copies. They are outdated once the
// guest has left them, so their host sets them aside (ownimageaside.go). This file has the record of those images.
//
// A guest leaves a host only through a replication session, so each session writes the record. It outlives the
// protection for as long as an image is set aside.

// Own is an image of a guest's owner.
type Own struct {
	Target string `json:"target"`
	Path   string `json:"path"`   // the owner's name for it
	Source string `json:"source"` // the SourceID in the definition, which differs from Path for a volume of a pool
	Format string `json:"format"`
	Size   uint64 `json:"size,omitempty"` // of the disk, in bytes
	Block  bool   `json:"block,omitempty"`
	Shared bool   `json:"shared,omitempty"`

	ID storageid.ID `json:"id"` // has only a name for an image on the network
	// NamedIn is the boot of this host in which Path led to a device that has neither an identifier nor a persistent
	// name, such as /dev/sdb1. It is empty for other images.
	NamedIn string `json:"named_in,omitempty"`
	// Timeline is the guest's DisksSince at its last session on the image. If that has changed, the image may have
	// writes that no other copy has.
	Timeline uint64 `json:"timeline"`
	// Unfit says why no overlay can lie on the image. It is empty if one can.
	Unfit string `json:"unfit,omitempty"`
	// Retired means that the disk has been detached, or has another image of the owner on this host.
	Retired bool `json:"retired,omitempty"`

	// Settings is a <disk> element with the owner's <driver>, <source> and <backingStore>. Owner is the value of ownerAttribute.
	Settings string `json:"settings,omitempty"`
	Owner    string `json:"owner,omitempty"`

	// Name is what gets renamed: the file without a link in front of it, or /dev/VG/LV. It is empty for other images.
	Name string `json:"name,omitempty"`
	// Aside is where the data is while it is set aside, and equals Path if Name is empty. It is stored before the
	// rename. It stays without IsAside while the guest runs from the image under that name.
	Aside   string `json:"aside,omitempty"`
	IsAside bool   `json:"is_aside,omitempty"`
	// Link is a set-aside name at which level 14 has left a link to Name. A snapshot may refer to it.
	Link string `json:"link,omitempty"`
	// Stamp is a random ID of the data in an image that is set aside. It changes whenever hamgr may have written to it.
	Stamp string `json:"stamp,omitempty"`

	Left    storage.FileVersion `json:"left,omitzero"`        // of a file, just before the rename changed its ctime
	Renamed int64               `json:"renamed_ns,omitempty"` // its ctime just afterwards
	Version wire.BaseVersion    `json:"version,omitzero"`     // of a file that is set aside

	// Merging means that a merge may be writing to the image, so that Version does not apply, and a device is writable.
	Merging bool `json:"merging,omitempty"`
	// Mixed means that a merge has begun. The image alone is then neither old nor new, and must not be booted.
	Mixed bool `json:"mixed,omitempty"`

	// Repaired is the version of a file since its repair, or at the start of that while Repairing. Version still names its data.
	Repaired  wire.BaseVersion `json:"repaired,omitzero"`
	Repairing bool             `json:"repairing,omitempty"`
	// Checked means that the metadata of a set-aside qcow2 image is sound. Damage says why it is not.
	Checked bool   `json:"checked,omitempty"`
	Damage  string `json:"damage,omitempty"`
}

// Is reports whether path is one of the image's names.
func (o Own) Is(path string) bool {
	return path != "" && slices.Contains([]string{o.Path, o.Source, o.Name, o.Aside, o.Link}, path)
}

// Location returns the name under which the image can be opened now.
func (o Own) Location() string {
	if o.IsAside && !o.isLent(context.Background()) {
		return o.Aside
	}
	return o.Path
}

// Replaced reports whether the guest's origins have another image for the target. That may be another disk altogether.
func (o Own) Replaced(origins map[string]core.Origin) bool {
	origin, known := origins[o.Target]
	return known && !o.leadsTo(origin.Path)
}

// MovedOn reports whether hamgr has moved the disk from this image to its present one, which is thus the same disk.
func (o Own) MovedOn(origins map[string]core.Origin) bool {
	return o.leadsTo(origins[o.Target].MovedFrom)
}

// MergesOnRequest reports whether the image can have an overlay only from an earlier release. Such a merge may fill a thin
// pool, or complete a disk that has been rolled back, so it is never automatic.
func (o Own) MergesOnRequest() bool { return o.unfitness() != "" }

// unfitness returns the value that Unfit should have. An overlay lies only on an image whose changes are certain to show:
// a file has its size and time, and a thick logical volume is read-only.
func (o Own) unfitness() string {
	switch {
	case o.Unfit != "":
		return o.Unfit
	case !slices.Contains([]string{"raw", "qcow2", "file", "host_device"}, o.Format): // The last two mean raw as well.
		return "hamgr cannot check an image in the format " + o.Format
	case o.Block && (o.Name == "" || isThin(o.Location())):
		return "it is no thick logical volume, so it could change unnoticed"
	}
	return ""
}

func (o Own) onNetwork() bool { return !filepath.IsAbs(o.Path) }

// OwnRecord lists the own images of one guest on this host.
type OwnRecord struct {
	Guest  string `json:"guest"`
	Images []Own  `json:"images"`
}

func ownDir(h *virt.Host) string { return filepath.Join(h.Images.Own, "own") }

func ownFile(h *virt.Host, uuid string) durable.Record[OwnRecord] {
	return durable.Record[OwnRecord](filepath.Join(ownDir(h), filepath.Base(uuid)))
}

// LoadOwn returns the record of a guest, which is empty if there is none. A damaged record will never be readable, so
// it counts as missing.
func LoadOwn(h *virt.Host, uuid string) (OwnRecord, error) {
	r, _, err := ownFile(h, uuid).Load()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return OwnRecord{}, fmt.Errorf("read the record of the guest's own images: %w", err)
	}
	return r, nil
}

// GuestsWithOwn returns the UUIDs of the guests that have a record.
func GuestsWithOwn(h *virt.Host) (uuids []string, err error) {
	entries, err := os.ReadDir(ownDir(h))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if _, temporary := durable.Replaces(entry.Name()); !temporary {
			uuids = append(uuids, entry.Name())
		}
	}
	return uuids, err
}

// OwnImages returns the own image of each of a guest's disks that has one on this host, by target.
func OwnImages(h *virt.Host, uuid string) (map[string]Own, error) {
	r, err := LoadOwn(h, uuid)
	images := map[string]Own{}
	for _, o := range r.Images {
		if !o.Retired {
			images[o.Target] = o
		}
	}
	return images, err
}

// OwnAt returns the own image of a guest that has this name. A disk's present image precedes the retired ones.
func OwnAt(h *virt.Host, uuid, path string) (o Own, found bool, err error) {
	r, err := LoadOwn(h, uuid)
	for _, candidate := range r.Images {
		if candidate.Is(path) && (!found || o.Retired) {
			o, found = candidate, true
		}
	}
	return o, found, err
}

// ownLocks has a *semaphore.Weighted for each record, which is held while the record or its images are changed.
var ownLocks sync.Map

// ownEdit is a record that is being changed.
type ownEdit struct {
	OwnRecord
	host *virt.Host
	uuid string
}

// editOwn calls edit with a guest's record. The changes are stored only when edit calls save.
func editOwn(ctx context.Context, h *virt.Host, uuid string, edit func(*ownEdit) error) error {
	entry, _ := ownLocks.LoadOrStore(ownFile(h, uuid), semaphore.NewWeighted(1))
	lock := entry.(*semaphore.Weighted)
	if err := lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer lock.Release(1)

	r, err := LoadOwn(h, uuid)
	if err != nil {
		return err
	}
	return edit(&ownEdit{r, h, uuid})
}

// editImage is editOwn for the image of one disk.
func editImage(ctx context.Context, h *virt.Host, uuid, target string, edit func(*ownEdit, *Own) error) error {
	return editOwn(ctx, h, uuid, func(e *ownEdit) error {
		i := slices.IndexFunc(e.Images, func(o Own) bool { return o.Target == target && !o.Retired })
		if i < 0 {
			return fmt.Errorf("this host has no record of the own image of disk %s", target)
		}
		return edit(e, &e.Images[i])
	})
}

func (e *ownEdit) save() (err error) {
	file := ownFile(e.host, e.uuid)
	switch stored, _, _ := file.Load(); {
	case len(e.Images) == 0 && len(stored.Images) == 0, reflect.DeepEqual(stored, e.OwnRecord):
	case len(e.Images) == 0:
		err = file.Remove()
	default:
		err = file.Store(e.OwnRecord)
	}
	if err != nil {
		return fmt.Errorf("record the own images of %s: %w", e.Guest, err)
	}
	return nil
}

// RecordOwn records the own images among the disks of a session. The base of an overlay is not recorded, so it stays
// in place unless it was set aside before. timeline is the guest's DisksSince.
func RecordOwn(ctx context.Context, h *virt.Host, i virt.Info, disks []Disk, timeline uint64) error {
	retries, cancel := context.WithTimeout(ctx, storagePatience) // for all disks together
	defer cancel()
	return editOwn(ctx, h, i.UUID, func(e *ownEdit) error {
		var failures []error
		before := e.Images
		e.Guest, e.Images = i.Name, nil
		for _, disk := range guestxml.WritableDisks(i.Domain) {
			n := slices.IndexFunc(disks, func(d Disk) bool { return d.Target == disk.Target.Dev })
			if n < 0 || disk.Shareable != nil || h.Images.Owns(disks[n].Image.Path) {
				continue
			}
			o, err := patiently(retries, func() (Own, error) { return describeOwn(ctx, disk, disks[n]) })
			if err != nil { // An earlier record of that name stands, because SetAside verifies it.
				failures = append(failures, err)
				inPlace := func(b Own) bool { return b.Target == o.Target && b.Is(o.Path) && !b.IsAside }
				if same := slices.IndexFunc(before, inPlace); same >= 0 {
					e.Images = append(e.Images, before[same])
					before = slices.Delete(before, same, same+1)
				}
				continue
			}

			if same := slices.IndexFunc(before, o.isSameAs); same >= 0 {
				o.keepNamesOf(before[same])
				before = slices.Delete(before, same, same+1)
			}
			o.Timeline = timeline
			e.Images = append(e.Images, o)
		}

		for _, o := range before {
			onCopy := slices.ContainsFunc(disks, func(d Disk) bool {
				inPlaceBelow := d.Backing != nil && !o.IsAside
				return d.Target == o.Target && h.Images.Owns(d.Image.Path) && !inPlaceBelow
			})
			o.Retired = o.Retired || !onCopy
			if base := ownBaseOf(ctx, disks, o.Target); base != "" { // The disk may be back from an external snapshot.
				o.Retired = o.Aside != base
			}
			if !o.Retired || o.Aside != "" || o.Link != "" {
				e.Images = append(e.Images, o)
			}
		}

		err := e.save()
		if err != nil && !slices.ContainsFunc(e.Images, func(o Own) bool { return o.Aside != "" }) {
			_ = ownFile(h, i.UUID).Remove() // The stored record may name an image that is no longer the guest's.
		}
		return errors.Join(append(failures, err)...)
	})
}

// ownBaseOf returns the own image below the overlay that a disk runs on, or "" if none is known.
func ownBaseOf(ctx context.Context, disks []Disk, target string) string {
	i := slices.IndexFunc(disks, func(d Disk) bool { return d.Target == target && storage.IsOwnOverlay(d.Image.Path) })
	if i < 0 {
		return ""
	}
	o, _ := readOverlay(ctx, "", target, disks[i].Image.Path) // The next session tries again.
	return o.base
}

// describeOwn identifies the image that a running guest writes to.
func describeOwn(ctx context.Context, disk *libvirtxml.DomainDisk, d Disk) (o Own, err error) {
	o = Own{
		Target: d.Target, Path: ownersName(d.Image.Path), Source: ownersName(SourceID(disk.Source)),
		Format: d.Image.Format, Size: d.Size, Shared: d.Shared != "",
	}
	if o.onNetwork() {
		o.ID.Name, o.Unfit = o.Path, "QEMU reaches it over the network"
		return o, nil
	}

	if isEncrypted(disk) || disk.Source.Slices != nil {
		o.Unfit = "only the guest's definition says how to read it"
	}
	if err := o.identify(ctx); err != nil {
		return o, fmt.Errorf("identify the image of disk %s: %w", d.Target, err)
	}
	if o.Unfit = o.unfitness(); o.Unfit != "" || o.Format != "qcow2" {
		return o, nil
	}
	switch external, err := hasDataFile(ctx, o.Path); {
	case err != nil:
		return o, fmt.Errorf("read the header of the image of disk %s: %w", d.Target, err)
	case external:
		o.Unfit = "its data is in another file"
	}
	return o, nil
}

// hasDataFile reports whether a qcow2 image keeps its data in an external file.
func hasDataFile(ctx context.Context, path string) (bool, error) {
	found, err := storageid.Call(ctx, path, func() (bool, error) {
		return readImage(path, func(f *os.File) (bool, error) { return qcow2.HasDataFile(f) })
	})
	if errors.Is(err, io.EOF) { // It is too short for a header that has this feature.
		return false, nil
	}
	return found, err
}

// identify sets the fields that follow from what Path leads to.
func (o *Own) identify(ctx context.Context) (err error) {
	if o.ID, err = storageid.Identify(ctx, o.Path); err != nil {
		return err
	}
	o.Block = o.ID.Mount == ""
	if o.Block && !o.ID.Distinct() && len(linkChain(o.Path)) == 1 {
		o.NamedIn = storage.BootID()
	}
	if o.Name, err = nameToChange(ctx, o.Path); err != nil {
		return err
	}
	if o.Block && o.Shared { // The other hosts would keep the old name.
		o.Name = ""
	}
	if !o.Block && filepath.Dir(o.Name) != filepath.Dir(o.Path) && o.Format != "raw" && !haveSameChain(ctx, o.Path, o.Name) {
		o.Unfit = "its backing file is found only through a link"
	}
	return nil
}

// haveSameChain reports whether two names of an image are known to lead to the same backing files.
func haveSameChain(ctx context.Context, a, b string) bool {
	same, _ := storageid.Call(ctx, "the backing files of "+a, func() (bool, error) {
		first, firstErr := backingChains([]string{a})
		second, secondErr := backingChains([]string{b})
		return firstErr == nil && secondErr == nil && slices.Equal(first, second), nil
	})
	return same
}

// isSameAs reports whether an image that a guest runs from is one of an earlier record, under either of its names.
func (o Own) isSameAs(earlier Own) bool {
	if !o.ID.Distinct() {
		return earlier.Is(o.Path)
	}
	return o.ID.Label == earlier.ID.Label && o.ID.File == earlier.ID.File
}

// keepNamesOf carries over what the name in the running guest's definition does not show.
func (o *Own) keepNamesOf(earlier Own) {
	o.Link, o.Settings, o.Owner = earlier.Link, earlier.Settings, earlier.Owner
	switch {
	case earlier.Name == "":
	case o.Path == earlier.Aside:
		o.Path, o.Source, o.Name, o.Aside = earlier.Path, earlier.Source, earlier.Name, earlier.Aside
	case o.Path == earlier.Name: // The running guest's name for it does not show the owner's link or pool.
		o.Path, o.Source, o.Aside = earlier.Path, earlier.Source, earlier.Aside
	case o.Name == earlier.Name:
		o.Aside = earlier.Aside
	}
}
