package image

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// An image that a guest has left is set aside, so that a backup job, a restore or an old definition fails instead of
// using outdated data. A file or a logical volume is renamed, and nothing takes its name, because archivers would
// save a link. Every device is made read-only. An image on the network is only recorded.
//
// The new name is stored before the rename, and Own.IsAside after it. Each function looks where the image really is, so
// it completes an earlier call that was interrupted at any step.

// Departure is the evidence that a guest has left its own images on this host.
type Departure struct {
	// Now is the guest as the host that has it describes it.
	Now *libvirtxml.Domain
	// Here means that this host has the guest.
	Here bool
	// Holds reports whether the cluster's state still agrees. It is called just before an image is renamed. Reclaim
	// cannot run in between, so a guest that is started from the image finds its name.
	Holds func() bool
	// UsedElsewhere reports whether a guest on another host uses a shared image. It may be nil.
	UsedElsewhere func(context.Context, Own) (bool, error)
}

// SetAside sets aside the recorded images that a guest has left, unless something else uses them. An error for one
// image does not affect the others. Errors: ErrImageInUse.
func SetAside(ctx context.Context, h *virt.Host, uuid string, d Departure) error {
	return editOwn(ctx, h, uuid, func(e *ownEdit) error {
		// A daemon that was killed may have left the record unflushed. A rename or an overlay is about to rely on it.
		if err := durable.SyncDir(ownDir(h)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("flush the record of the guest's own images: %w", err)
		}

		var failures []error
		for i := range e.Images {
			o := &e.Images[i]
			o.Unfit = o.unfitness() // Level 14 put overlays on more kinds of images.
			var err error
			switch {
			case o.Retired || !d.hasLeft(*o):
			case !o.IsAside:
				err = e.setAside(ctx, o, d)
			case o.Merging && !d.Here && d.Holds(): // Its previous QEMU may write to the image until it exits.
				if err = checkUnlocked(ctx, o.Location()); err == nil {
					err = e.endMerge(ctx, o)
				}
			}
			if err != nil {
				failures = append(failures, fmt.Errorf("set aside %s: %w", o.Path, err))
			}
		}
		return errors.Join(append(failures, e.save())...)
	})
}

// hasLeft reports whether the guest is known not to use an image. Another host may use one that is shared, even if hamgr
// does not know that it is, so only a disk on one of hamgr's copies proves it then. An overlay on this host may be the one
// whose merge is just ending.
func (d Departure) hasLeft(o Own) bool {
	for _, disk := range guestxml.WritableDisks(d.Now) {
		path := PathOf(disk)
		_, notGeneration := strconv.ParseUint(filepath.Base(filepath.Dir(path)), 10, 64)
		isCopy := filepath.Base(path) == o.Target+".raw" || filepath.Base(path) == storage.OwnOverlayName(o.Target) && !d.Here
		if disk.Target.Dev == o.Target && isCopy && notGeneration == nil && !o.Is(path) {
			return true
		}
	}
	if d.Here || o.Shared || o.Block || o.onNetwork() {
		return false
	}
	mounts, err := storageid.ReadMounts()
	m := storageid.MountOf(mounts, o.ID.Mount)
	return err == nil && (m == nil || !storageid.NeedsServer(m))
}

func (e *ownEdit) setAside(ctx context.Context, o *Own, d Departure) error {
	if o.onNetwork() {
		o.Aside, o.IsAside = o.Path, true
		return e.save()
	}

	renamed, err := o.isRenamed(ctx)
	if err != nil {
		return err
	}
	at := o.Aside
	if !renamed {
		at = o.Path
		renumbered := o.NamedIn != "" && o.NamedIn != storage.BootID()
		switch answer := o.resolve(ctx, at); {
		case answer.State == storageid.Unreachable:
			return answer.Err
		case answer.State != storageid.Present, renumbered: // It is gone, or another image may have its name.
			o.Retired = true
			return e.save()
		}
	}
	if err := e.checkUnused(ctx, *o, at, d); err != nil {
		return err
	}
	if !d.Holds() {
		return nil
	}

	if !renamed {
		if err := e.moveAside(ctx, o); err != nil {
			return err
		}
	}
	if err := e.freeze(ctx, o); err != nil {
		return err
	}
	e.host.Log.Info("set aside an image that the guest has left", "domain", e.Guest, "image", o.Path, "now", o.Aside)
	return nil
}

// ErrImageInUse means that an image is not set aside, because the guest's previous QEMU or something else uses it.
var ErrImageInUse = errors.New("a guest or another program uses it")

// checkUnused returns an error if anything but the outdated definition of a guest uses its image, which is at path.
func (e *ownEdit) checkUnused(ctx context.Context, o Own, path string, d Departure) error {
	used, err := InUse(ctx, e.host, []string{path}, e.uuid)
	if !used && err == nil && o.Shared && d.UsedElsewhere != nil {
		used, err = d.UsedElsewhere(ctx, o)
	}
	if used {
		return ErrImageInUse
	}
	if err == nil && o.Block {
		err = checkUnclaimed(ctx, path)
	}
	if err != nil {
		return err
	}
	return checkUnlocked(ctx, path)
}

// CheckNameFree returns an error if something else has the owner's name for a set-aside image.
func (o Own) CheckNameFree(ctx context.Context, uuid string) error {
	if o.Name == "" {
		return nil
	}
	entry, err := lookAt(ctx, o.Name)
	if entry.exists && entry.target != placeholderFor(uuid) && !o.isLent(ctx) {
		return fmt.Errorf("%s: %w", o.Name, errNameTaken)
	}
	return err
}

// moveAside gives an image a name that nothing else has.
func (e *ownEdit) moveAside(ctx context.Context, o *Own) error {
	if o.Name == "" {
		o.Aside = o.Path
		return e.save()
	}
	if err := o.noteLink(ctx); err != nil {
		return err
	}
	for n := 1; ; n++ {
		entry, err := lookAt(ctx, o.asideName(n))
		if err != nil {
			return err
		}
		if !entry.exists && o.asideName(n) != o.Link {
			e.assignAside(o, o.asideName(n))
			break
		}
	}

	o.Left, o.Stamp = versionOfFile(ctx, o.Name), rand.Text() // The stamp tells this record from one with a link.
	if err := e.save(); err != nil {
		return err
	}
	err := o.rename(ctx, o.Name, o.Aside)
	o.Renamed = versionOfFile(ctx, o.Aside).Changed
	return err
}

// assignAside gives an image a set-aside name that no other file has. An earlier image of that name has been deleted or
// renamed, so it is forgotten. Its record would otherwise be applied to this one.
func (e *ownEdit) assignAside(o *Own, aside string) {
	for i := range e.Images {
		if earlier := &e.Images[i]; earlier != o && earlier.Aside == aside {
			earlier.IsAside, earlier.Aside, earlier.Retired = false, "", true
		}
	}
	o.Aside = aside
}

// versionOfFile returns the zero value for a device, and after an error.
func versionOfFile(ctx context.Context, path string) storage.FileVersion {
	versions, err := storageid.Call(ctx, path, func() ([]storage.FileVersion, error) { return storage.VersionsOf([]string{path}) })
	if err != nil {
		return storage.FileVersion{}
	}
	return versions[0]
}

// freeze flushes a set-aside image, protects a device from writes, and records what it contains. A
// QEMU that was killed has not flushed it, and a replica must not rely on data that a power cut would take back.
func (e *ownEdit) freeze(ctx context.Context, o *Own) error {
	at := o.Aside
	if o.isLent(ctx) {
		at = o.Name
	}
	if err := flushImage(ctx, at); err != nil {
		return err
	}
	now, err := o.dataVersion(ctx)
	if err == nil && o.Block {
		err = o.setReadOnly(ctx, at, true)
	}
	if err != nil {
		return err
	}
	if !baseFits(baseRecord(o.Version, false), now) {
		o.Repaired = wire.BaseVersion{}
	}

	o.Version, o.IsAside, o.Stamp, o.Merging, o.Checked = now, true, rand.Text(), false, false
	return e.save()
}

func flushImage(ctx context.Context, path string) error {
	return changeStorage(ctx, path, func() error {
		_, err := readImage(path, func(f *os.File) (any, error) { return nil, f.Sync() })
		return err
	})
}

// resolve finds out whether a name leads to the image.
func (o Own) resolve(ctx context.Context, name string) storageid.Answer {
	id := o.ID
	id.Name = name
	return storageid.Resolve(ctx, id)
}

// isRenamed reports whether the image is at its set-aside name, and that differs from the owner's. A file there counts
// once it has been set aside, because its storage may have been copied since.
func (o Own) isRenamed(ctx context.Context) (bool, error) {
	if o.Name == "" || o.Aside == "" {
		return false, nil
	}
	entry, err := lookAt(ctx, o.Aside)
	if err != nil || !entry.exists || entry.target == filepath.Base(o.Name) {
		return false, err
	}
	if o.IsAside && !o.Block {
		return true, nil
	}
	answer := o.resolve(ctx, o.Aside)
	if answer.State == storageid.Unreachable {
		return false, answer.Err
	}
	return answer.State == storageid.Present, nil
}

// Check finds out whether a set-aside image is as hamgr has left it. The answer is then Present. A file is compared by
// its size and time, and a logical volume must be read-only. Any other device can only be recognized.
func (o Own) Check(ctx context.Context) storageid.Answer {
	changed := storageid.Answer{State: storageid.Changed, Err: fmt.Errorf("%s has changed since it was set aside", o.Aside)}
	switch {
	case !o.IsAside:
		return storageid.Answer{State: storageid.Changed, Err: fmt.Errorf("%s is not set aside", o.Path)}
	case o.onNetwork():
		return storageid.Answer{Err: fmt.Errorf("%s cannot be examined: %s", o.Path, o.Unfit)}
	case o.Merging, o.Block && (o.Repairing || o.unfitness() != ""):
		return o.find(ctx)
	case o.Block:
		if answer := o.find(ctx); answer.State != storageid.Present {
			return answer
		}
		switch readOnly, err := AtEitherName(ctx, o, func(path string) (bool, error) { return isReadOnly(ctx, path) }); {
		case err != nil:
			return storageid.Answer{Err: err}
		case !readOnly:
			changed.Err = fmt.Errorf("%s has been made writable since it was set aside", o.Aside)
			return changed
		}
		return storageid.Answer{State: storageid.Present}
	}

	switch now, err := o.dataVersion(ctx); {
	case errors.Is(err, fs.ErrNotExist): // It may have been deleted, or its storage may not be mounted.
		if answer := o.find(ctx); answer.State != storageid.Present {
			return answer
		}
		return storageid.Answer{Err: err}
	case err != nil:
		return storageid.Answer{Err: err}
	case !baseFits(baseRecord(o.Version, false), now):
		return changed
	}
	return storageid.Answer{State: storageid.Present}
}

// BeginMerge must succeed before anything writes to a disk's set-aside image. It fails if that has changed, is dirty or
// is known to be damaged.
func BeginMerge(ctx context.Context, h *virt.Host, uuid, target string) error {
	return editImage(ctx, h, uuid, target, func(e *ownEdit, o *Own) (err error) {
		if err := cmp.Or(o.Check(ctx).Err, o.Damaged()); err != nil {
			return err
		}
		if dirty, err := o.isDirty(ctx); dirty || err != nil {
			return cmp.Or(err, errNotClosed)
		}
		if o.ID, err = storageid.Identify(ctx, o.Location()); err != nil { // Its storage may have been copied.
			return err
		}
		o.Stamp, o.Merging, o.Mixed = rand.Text(), true, true
		if err := e.save(); err != nil || !o.Block {
			return err
		}
		return o.setReadOnly(ctx, o.Location(), false)
	})
}

// EndMerge records the present state of a disk's set-aside image after a merge that was not completed. No job may be
// writing to the image. It does nothing unless BeginMerge has been called.
func EndMerge(ctx context.Context, h *virt.Host, uuid, target string) error {
	return editImage(ctx, h, uuid, target, func(e *ownEdit, o *Own) error { return e.endMerge(ctx, o) })
}

func (e *ownEdit) endMerge(ctx context.Context, o *Own) error {
	if !o.Merging {
		return nil
	}
	if err := o.Check(ctx).Err; err != nil {
		return err
	}
	return e.freeze(ctx, o)
}

// GiveBack restores the name of a disk's image once that has all of the guest's data again, and returns the image. It keeps
// its set-aside name, which is then in Aside, if a running QEMU knows it by that, or if the owner's name is taken.
func GiveBack(ctx context.Context, h *virt.Host, uuid, target string, keepName bool) (given Own, err error) {
	err = editImage(ctx, h, uuid, target, func(e *ownEdit, o *Own) error {
		at := o.Name
		renamed, err := o.isRenamed(ctx)
		if err == nil && (!keepName || !renamed) {
			err = e.restoreName(ctx, o)
		}
		if keepName && renamed || errors.Is(err, errNameTaken) {
			at = o.Aside
		} else if err != nil {
			return fmt.Errorf("give %s its name back: %w", o.Path, err)
		}
		e.markInUse(ctx, o, at)
		given = *o
		return e.save()
	})
	return given, err
}

// markInUse ends the time in which an image is set aside. at is its name from now on.
func (e *ownEdit) markInUse(ctx context.Context, o *Own, at string) {
	if o.IsAside {
		if err := o.restoreOwner(ctx, at); err != nil {
			e.host.Log.Warn("the image will keep QEMU's user as its owner", "domain", e.Guest, "cause", err)
		}
	} else {
		_ = o.noteLink(ctx) // Only a link in /dev needs a record.
	}
	o.IsAside, o.Merging, o.Mixed, o.Stamp = false, false, false, ""
	o.Repaired, o.Repairing, o.Checked, o.Damage = wire.BaseVersion{}, false, false, ""
	if at != o.Aside {
		o.Aside = ""
	}
}

var errNameTaken = errors.New("another image has that name")

// restoreName undoes setAside, without changing the record. Errors: errNameTaken.
func (e *ownEdit) restoreName(ctx context.Context, o *Own) error {
	if o.Aside == "" || o.onNetwork() {
		return nil
	}
	renamed, err := o.isRenamed(ctx)
	if err != nil {
		return err
	}
	at := o.Aside
	if !renamed {
		at = o.Path
		if err := o.resolve(ctx, at).Err; err != nil {
			return err
		}
	}
	if o.Block {
		if err := o.setReadOnly(ctx, at, false); err != nil {
			return err
		}
	}
	if o.Name == "" {
		return nil
	}

	if renamed {
		if err := o.CheckNameFree(ctx, e.uuid); err != nil {
			return err
		}
		if err := o.rename(ctx, o.Aside, o.Name); err != nil {
			return err
		}
	}
	refreshPoolOf(ctx, e.host, o.Name)
	return nil
}

// refreshPoolOf makes libvirt notice a volume that has got its name back. A definition may refer to it by that name.
func refreshPoolOf(ctx context.Context, h *virt.Host, path string) {
	pools, _ := Pools(ctx, h) // The host may have no storage driver.
	if pool := PoolOf(ctx, pools, path); pool != "" {
		_ = withPool(ctx, h, pool, func(p storagePool) error { return p.Refresh(0) }) // A start reports a missing volume.
	}
}

// Reclaim gives their names back to the set-aside images that the definition of a guest names, so that the guest can
// be started from them. It does nothing if the guest is running or undefined.
func Reclaim(ctx context.Context, h *virt.Host, name string) error {
	i, err := h.Inspect(ctx, name)
	if errors.Is(err, virt.ErrNoDomain) || err == nil && !i.IsOff() {
		return nil
	}
	if err != nil {
		return err
	}

	defined := slices.Collect(maps.Values(writableImages(i.Domain)))
	if len(defined) == 0 { // Such a guest can start without disk_dir.
		return nil
	}
	return editOwn(ctx, h, i.UUID, func(e *ownEdit) error {
		for n := range e.Images {
			o := &e.Images[n]
			isDefined := func(image Image) bool { return o.Is(image.Path) && (image.Path != o.Aside || o.Name == "") }
			if !o.IsAside && (o.Aside != "" || o.Link != "") {
				_ = errors.Join(e.tidySecondName(ctx, o), e.save()) // The start reports a missing image.
			}
			if o.Aside == "" && !o.Mixed || !slices.ContainsFunc(defined, isDefined) {
				continue
			}
			if err := e.reclaim(ctx, o); err != nil {
				return fmt.Errorf("%s cannot start from %s, which is set aside as %s: %w", name, o.Path, o.Aside, err)
			}
		}
		return nil
	})
}

func (e *ownEdit) reclaim(ctx context.Context, o *Own) error {
	if o.Name != "" {
		renamed, err := o.isRenamed(ctx)
		inPlace := (o.IsAside || o.Mixed) && o.resolve(ctx, o.Name).State == storageid.Present // as after a crash in a loan
		if err != nil || !renamed && !inPlace {
			return err
		}
		switch err := o.CheckNameFree(ctx, e.uuid); {
		case inPlace:
		case errors.Is(err, errNameTaken): // The definition means that image, which may be a restored backup.
			return nil
		case err != nil:
			return err
		}
	}

	if o.Repairing && errors.Is(checkUnlocked(ctx, o.Aside), ErrImageInUse) {
		return ErrRepairing
	}
	if o.Mixed {
		return errors.New("a merge into it is unfinished, so it is corrupt without its overlay")
	}
	above, err := OverlaysOn(ctx, e.host, e.uuid, *o)
	if err != nil {
		return err
	}
	for _, overlay := range above {
		if storage.Inspect(filepath.Dir(overlay)).Role != storage.RoleReplica { // It is empty after an I/O error.
			return fmt.Errorf("the guest's later writes in %s depend on it; use those with hamgr disks %s --use-newest, "+
				"or put a copy of the image in its place", overlay, shell.Arg(e.Guest))
		}
	}

	if err := e.restoreName(ctx, o); err != nil {
		return err
	}
	e.host.Log.Info("a set-aside image has its name again", "domain", e.Guest, "image", o.Path)
	o.Retired = o.Retired && slices.ContainsFunc(e.Images, func(other Own) bool {
		return other.Target == o.Target && !other.Retired
	})
	e.markInUse(ctx, o, o.Name)
	_ = e.save() // A full disk_dir must not prevent the start, and the next session corrects the record.
	return nil
}

// OverlaysOn returns the overlays in a guest's copies that lie on a set-aside image. It omits those that are known to
// have been made for an earlier version of it.
func OverlaysOn(ctx context.Context, h *virt.Host, uuid string, o Own) ([]string, error) {
	now, unknown := o.dataVersion(ctx)
	return storageid.Once(ctx, storageid.WorkPatience, "find the overlays on "+o.Aside, func() (found []string, _ error) {
		files, err := findFiles(h.Images.Own, "*."+uuid, "*", "*.qcow2")
		for _, path := range files {
			base, record, unread := storage.BaseOf(path)
			if !errors.Is(unread, fs.ErrNotExist) {
				err = errors.Join(err, unread)
			} else if info := storage.Inspect(filepath.Dir(path)); storage.IsUnmounted(info.Err) {
				err = errors.Join(err, info.Err)
			}
			if o.Is(base) && (unknown != nil || o.Mixed || baseFits(record, now)) {
				found = append(found, path)
			}
		}
		return found, err
	})
}

// findFiles is filepath.Glob with a pattern for each level below dir, but reports the directories that it cannot read.
func findFiles(dir string, patterns ...string) (paths []string, err error) {
	if len(patterns) == 0 {
		return []string{dir}, nil
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil, nil
	}
	for _, entry := range entries {
		if matches, _ := filepath.Match(patterns[0], entry.Name()); matches { // The patterns are valid.
			below, unread := findFiles(filepath.Join(dir, entry.Name()), patterns[1:]...)
			paths, err = append(paths, below...), errors.Join(err, unread)
		}
	}
	return paths, err
}

// withSetAside replaces the images that are set aside with the names at which they are now. It leaves those that a
// merge has made unbootable, so that they count as missing.
func withSetAside(ctx context.Context, h *virt.Host, uuid string, images map[string]Image) (map[string]Image, error) {
	r, err := LoadOwn(h, uuid)
	for target, image := range images {
		for _, o := range r.Images {
			if !o.Is(image.Path) || o.Mixed || o.Retired {
				continue
			}
			renamed, unknown := o.isRenamed(ctx)
			if err = errors.Join(err, unknown); renamed {
				images[target] = Image{Path: o.Aside, Format: image.Format}
			}
		}
	}
	return images, err
}
