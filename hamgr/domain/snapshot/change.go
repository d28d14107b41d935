package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/beevik/etree"
	"golang.org/x/sync/semaphore"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/wait"
)

// Change carries out what Plan has allowed, for a guest that is on its own images.
type Change struct {
	Host        *virt.Host
	Guest, UUID string
	Snapshot    apiv1.GuestSnapshot
	Progress    func(done, total uint64)
}

// locks has a *semaphore.Weighted for each guest, which is held during a change.
var locks sync.Map

func lockOf(guest string) *semaphore.Weighted {
	entry, _ := locks.LoadOrStore(guest, semaphore.NewWeighted(1))
	return entry.(*semaphore.Weighted)
}

// busy has the names of the guests whose lock is held.
var busy sync.Map

// Busy reports whether a change is running. The guest's QEMU and its disks then pass through states that mean nothing.
func Busy(guest string) bool {
	_, running := busy.Load(guest)
	return running
}

// locked calls work with the guest as it is once no other change is running.
func (c Change) locked(ctx context.Context, work func(virt.Info) error) error {
	lock := lockOf(c.Guest)
	if err := lock.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("wait for the change of a snapshot of %s: %w", c.Guest, err)
	}
	defer lock.Release(1)
	busy.Store(c.Guest, nil)
	defer busy.Delete(c.Guest)
	guest, err := inspect(c.Host, ctx, c.Guest)
	if err != nil {
		return err
	}
	return work(guest)
}

// read returns the snapshot, and whether it has children.
func (c Change) read(ctx context.Context) (s stored, isParent bool, err error) {
	all, err := readAll(ctx, c.Host, c.Guest, c.UUID)
	if err != nil {
		return s, false, err
	}
	s, err = find(all, c.Guest, c.Snapshot.Name)
	return s, slices.ContainsFunc(all, func(child stored) bool { return child.Parent == c.Snapshot.Name }), err
}

// progressInterval is how often the progress of saving or loading memory is reported.
const progressInterval = 500 * time.Millisecond

// call makes a call to libvirt that takes as long as the guest's memory or its disks need.
func (c Change) call(ctx context.Context, guest virt.Info, op string, f func(*libvirt.Domain) error) error {
	var reporter sync.WaitGroup
	defer reporter.Wait()
	reporting, stop := context.WithCancel(ctx)
	defer stop()
	before := transferred(guest.PID)
	reporter.Go(func() {
		for wait.Sleep(reporting, progressInterval) == nil {
			pid := qemuPID(c.Guest)
			if pid != guest.PID {
				before = 0
			}
			c.Progress(max(transferred(pid), before)-before, guest.MemoryBytes)
		}
	})
	return c.Host.WhileWorking(ctx, c.Guest, op, f)
}

// callOn is call for the snapshot itself.
func (c Change) callOn(ctx context.Context, guest virt.Info, op string, f func(*libvirt.DomainSnapshot) error) error {
	return c.call(ctx, guest, op, func(d *libvirt.Domain) error {
		s, err := d.SnapshotLookupByName(c.Snapshot.Name, 0)
		if err != nil {
			return err
		}
		return errors.Join(f(s), s.Free())
	})
}

// edit changes the snapshot's metadata durably.
func (c Change) edit(ctx context.Context, change func(snapshot *etree.Element)) error {
	err := editSnapshots(ctx, c.Host, c.Guest, func(e *etree.Element) bool {
		isIt := e.SelectElement("name").NotNil().Text() == c.Snapshot.Name
		if isIt {
			change(e)
		}
		return isIt
	})
	if err != nil {
		return err
	}
	return flushSnapshots(c.Guest)
}

// externalLimit is how long libvirt may take to put overlays on a guest's disks.
const externalLimit = time.Minute

// Create takes the snapshot, and returns it. For an external one of a running guest, it passes the step that needs
// frozen file systems to whileFrozen.
func (c Change) Create(ctx context.Context, whileFrozen func(take func() error) error) (created apiv1.GuestSnapshot, err error) {
	text, err := (&libvirtxml.DomainSnapshot{Name: c.Snapshot.Name, Description: c.Snapshot.Description}).Marshal()
	if err != nil {
		return created, err
	}
	var flags libvirt.DomainSnapshotCreateFlags
	if c.Snapshot.External {
		flags = libvirt.DOMAIN_SNAPSHOT_CREATE_DISK_ONLY | libvirt.DOMAIN_SNAPSHOT_CREATE_ATOMIC
	}

	err = c.locked(ctx, func(guest virt.Info) (err error) {
		take := func() error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if c.Snapshot.External { // That copies nothing, and the guest may be frozen.
				defer time.AfterFunc(externalLimit, cancel).Stop()
			}
			return c.call(ctx, guest, "take a snapshot of", func(d *libvirt.Domain) error {
				s, err := createSnapshot(d, text, flags)
				if err != nil {
					return err
				}
				return errors.Join(s.Free(), flushSnapshots(c.Guest))
			})
		}
		if c.Snapshot.External && !guest.IsOff() {
			err = whileFrozen(take)
		} else {
			err = take()
		}
		if err != nil {
			return err
		}

		// Both are repeated in the background, and before a revert.
		_ = definition.CleanSnapshots(ctx, c.Host, c.Guest)
		s, _, err := c.read(ctx)
		created = s.GuestSnapshot
		return errors.Join(err, c.accept(ctx, guest))
	})
	return created, err
}

// accept tells the record of the guest's newest images about the change.
func (c Change) accept(ctx context.Context, guest virt.Info) error {
	if guest.IsOff() && c.Snapshot.External {
		if err := c.hideOverlays(ctx); err != nil { // Some shares have no permissions.
			c.Host.Log.Warn("other users may be able to read the guest's new images", "domain", c.Guest, "err", err)
		}
	}
	return image.AcceptImages(ctx, c.Host, c.Guest)
}

// hideOverlays gives the files that libvirt has put on top of a stopped guest's images the permissions of those images.
// Before 11.10, it lets everybody read them.
func (c Change) hideOverlays(ctx context.Context) error {
	tops, err := c.definedImages(ctx)
	for _, top := range tops {
		below, unread := backingFiles(ctx, top)
		if err = errors.Join(err, unread); len(below) == 0 {
			continue
		}
		overlay, overlayErr := stat(ctx, top)
		base, baseErr := stat(ctx, below[0])
		if err = errors.Join(err, overlayErr, baseErr); overlayErr == nil && baseErr == nil {
			mode := overlay.Mode().Perm() & (base.Mode().Perm() | 0o600)
			err = errors.Join(err, asuser.OrOwner(top, func() error { return os.Chmod(top, mode) }))
		}
	}
	return err
}

// definedImages returns the paths of the images that the guest runs from or would start from, by target.
func (c Change) definedImages(ctx context.Context) (map[string]string, error) {
	guest, err := inspect(c.Host, ctx, c.Guest)
	if err != nil {
		return nil, err
	}
	return imagesOf(ctx, c.Host, guest.Domain)
}

// Delete deletes the snapshot. The guest keeps its present state, also after an error. Delete can then be repeated.
func (c Change) Delete(ctx context.Context) error {
	return c.locked(ctx, func(guest virt.Info) error {
		s, isParent, err := c.read(ctx)
		switch {
		case err != nil:
			return err
		case !s.External || !s.Current && !isParent: // Nothing is merged.
			err = c.remove(ctx, guest, 0)
		case isParent:
			err = c.mergeChild(ctx, guest, s)
		default:
			err = c.mergePresent(ctx, guest, s)
		}
		if ctx.Err() != nil {
			return err
		}
		return errors.Join(err, image.AcceptImages(ctx, c.Host, c.Guest)) // Some disks may have changed despite an error.
	})
}

func (c Change) remove(ctx context.Context, guest virt.Info, flags libvirt.DomainSnapshotDeleteFlags) error {
	return c.callOn(ctx, guest, "delete a snapshot of", func(s *libvirt.DomainSnapshot) error {
		if err := deleteSnapshot(s, flags); err != nil {
			return err
		}
		return flushSnapshots(c.Guest)
	})
}

func (c Change) describe(ctx context.Context, description string) error {
	return c.edit(ctx, func(snapshot *etree.Element) {
		e := etree.NewElement("description")
		e.SetText(description)
		guestxml.Put(snapshot, "description", e)
	})
}

// mergeChild has libvirt merge the next snapshot's images into those of s. The guest writes to neither.
func (c Change) mergeChild(ctx context.Context, guest virt.Info, s stored) error {
	bases, err := s.images(ctx, c.Host)
	if err != nil {
		return err
	}
	written := func() (last time.Time, err error) {
		for _, base := range bases {
			info, err := stat(ctx, base)
			if err != nil {
				return last, err
			}
			if info.ModTime().After(last) {
				last = info.ModTime()
			}
		}
		return last, nil
	}
	before, err := written()
	for _, base := range bases {
		if err == nil && !guest.IsOff() {
			err = allowMerge(ctx, c.UUID, base)
		}
	}
	if err == nil {
		err = c.describe(ctx, s.Description+deletionMark)
	}
	if err != nil {
		return err
	}

	failure := c.remove(ctx, guest, 0)
	if _, refused := errors.AsType[libvirt.Error](failure); refused {
		if after, err := written(); err == nil && after.Equal(before) {
			return errors.Join(failure, c.describe(ctx, s.xml.Description))
		}
	}
	return failure
}

// mergePresent merges the guest's present images into those of s, and deletes them.
func (c Change) mergePresent(ctx context.Context, guest virt.Info, s stored) error {
	merges, obsolete, err := c.planMerges(ctx, s)
	if err != nil {
		return err
	}
	if err := c.describe(ctx, s.Description+deletionMark); err != nil {
		return err
	}
	for target, top := range merges {
		if err := mergeDown(ctx, c.Host, guest, target, top, c.Progress); err != nil {
			return errors.Join(fmt.Errorf("merge %s into the file below it: %w", top, err), cancelMerges(ctx, c.Host, c.Guest))
		}
	}
	for _, path := range obsolete {
		if err := image.RemoveMerged(ctx, c.Host, path); err != nil {
			return fmt.Errorf("delete %s: %w", path, err)
		}
	}
	return c.remove(ctx, guest, libvirt.DOMAIN_SNAPSHOT_DELETE_METADATA_ONLY)
}

// planMerges returns the images that mergePresent has yet to merge, by target, and the files that are obsolete then.
func (c Change) planMerges(ctx context.Context, s stored) (merges map[string]string, obsolete []string, _ error) {
	bases, basesErr := s.images(ctx, c.Host)
	tops, topsErr := c.definedImages(ctx)
	if err := errors.Join(basesErr, topsErr); err != nil {
		return nil, nil, err
	}

	merges = map[string]string{}
	for _, disk := range s.xml.Disks.Disks {
		if disk.Snapshot != "external" {
			continue
		}
		top, base := tops[disk.Name], bases[disk.Name]
		if top == base { // An earlier attempt has merged it.
			obsolete = append(obsolete, image.SourceName(disk.Source))
			continue
		}
		below, err := backingFiles(ctx, top)
		if err != nil {
			return nil, nil, err
		}
		if len(below) == 0 || below[0] != base {
			return nil, nil, refuse("to forget the snapshot and keep its files, use virsh snapshot-delete --metadata",
				"disk %s of %s no longer lies on %s", disk.Name, c.Guest, base)
		}
		merges[disk.Name], obsolete = top, append(obsolete, top)
	}
	if file := s.memoryFile(); file != "" {
		obsolete = append(obsolete, file)
	}
	return merges, obsolete, nil
}

func cancelMerges(ctx context.Context, h *virt.Host, name string) error {
	guest, err := inspect(h, ctx, name)
	if err != nil {
		return err
	}
	for _, disk := range guestxml.WritableDisks(guest.Domain) {
		err = errors.Join(err, cancelMergeDown(ctx, h, name, disk))
	}
	return err
}

// AbandonDeletion ends the merge that a Delete of an earlier process has left running, so that the guest can be
// replicated again.
func AbandonDeletion(ctx context.Context, h *virt.Host, name, uuid string) error {
	if Busy(name) {
		return nil
	}
	all, err := readAll(ctx, h, name, uuid)
	if err != nil || !slices.ContainsFunc(all, func(s stored) bool { return s.Current && s.PartlyDeleted }) {
		return err
	}
	return Change{Host: h, Guest: name}.locked(ctx, func(virt.Info) error { return cancelMerges(ctx, h, name) })
}
