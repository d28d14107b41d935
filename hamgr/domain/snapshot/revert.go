package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A revert has three steps. It stores a note (image.Revert), changes the disks while the guest does not run, and removes
// the note. As long as the note exists, the second step can be repeated at no loss.

// imageTool is the program that changes the images of a guest that is off.
const imageTool = "qemu-img"

// revertLimit is how long one attempt may write to the images. Later writes may be those of a guest that somebody has
// started without hamgr, so its owner has to decide about them.
const revertLimit = time.Hour

// Revert returns the guest to the snapshot. It continues from the snapshot's memory, or else is left off. lostMemory
// says why it could not continue. After an error, the guest has its present state, or the note that makes Settle go on.
func (c Change) Revert(ctx context.Context) (lostMemory, err error) {
	err = c.locked(ctx, func(before virt.Info) error {
		if err := cmp.Or(checkSpace(), definition.CleanSnapshots(ctx, c.Host, c.Guest)); err != nil {
			return err
		}
		s, _, err := c.read(ctx)
		if err != nil {
			return err
		}
		previous, err := persistentDefinition(c.Host, ctx, c.Guest)
		if err != nil {
			return err
		}
		earlier, err := image.PendingRevert(c.Host, c.Guest)
		if err != nil {
			return err
		}
		note := image.Revert{Guest: c.Guest, Snapshot: s.Name, Began: time.Now(), Start: before.Lives() || earlier != nil && earlier.Start}
		if err := image.BeginRevert(ctx, c.Host, note); err != nil {
			return err
		}

		failure := c.revertInLibvirt(ctx, before, s)
		if _, answered := errors.AsType[libvirt.Error](failure); failure != nil && !answered {
			return failure // libvirt may still be working.
		}
		if failure != nil {
			if lostMemory, err = c.afterFailure(ctx, before, s, previous, failure); err != nil {
				return err
			}
		}
		return c.end(ctx)
	})
	return lostMemory, err
}

// revertInLibvirt leaves the guest paused or off.
func (c Change) revertInLibvirt(ctx context.Context, guest virt.Info, s stored) error {
	revert := func(flags libvirt.DomainSnapshotRevertFlags) error {
		return c.callOn(ctx, guest, "revert", func(s *libvirt.DomainSnapshot) error { return revertSnapshot(s, flags) })
	}
	switch {
	case s.Memory:
		return revert(libvirt.DOMAIN_SNAPSHOT_REVERT_PAUSED)
	case s.External:
		return c.withoutMedia(ctx, s, func() error { return revert(0) })
	}
	return revert(0)
}

// withoutMedia empties the CD drives in an external snapshot while revert runs. libvirt would put overlays on the media,
// or refuse those that are no files.
func (c Change) withoutMedia(ctx context.Context, s stored, revert func() error) error {
	const drives = "devices/disk[@device='cdrom']"
	if s.tree.FindElement("*/"+drives+"[source]") == nil {
		return revert()
	}
	err := c.edit(ctx, func(snapshot *etree.Element) {
		for _, drive := range snapshot.FindElements("*/" + drives) {
			drive.CreateAttr("type", "file")
			guestxml.Put(drive, "source", nil)
			guestxml.Put(drive, "backingStore", nil)
		}
	})
	if err != nil {
		return err
	}

	insert := func(to, from *etree.Element, path string) {
		originals := from.FindElements(path)
		for i, drive := range to.FindElements(path) {
			drive.Parent().InsertChildAt(drive.Index(), originals[i].Copy())
			drive.Remove()
		}
	}
	failure := revert()
	err = c.edit(ctx, func(snapshot *etree.Element) { insert(snapshot, s.tree.Element, "*/"+drives) })
	if failure == nil && err == nil {
		var text string
		var t guestxml.Tree
		if text, t, err = readDefinition(c.Host, ctx, c.Guest); err == nil {
			insert(t.Element, s.definition(c.Guest).Element, drives)
			err = c.Host.Redefine(ctx, c.Guest, text, t.String())
		}
	}
	if err != nil { // The guest must not stay off for that.
		c.Host.Log.Warn("a revert has left the guest's CD drives empty", "domain", c.Guest, "err", err)
	}
	return failure
}

// afterFailure brings the guest to one of the two states after libvirt has failed. It returns no error if that is the
// snapshot. previous is the guest's definition before the revert.
func (c Change) afterFailure(ctx context.Context, before virt.Info, s stored, previous string, failure error) (lostMemory, _ error) {
	now, err := inspect(c.Host, ctx, c.Guest)
	if err != nil {
		return nil, errors.Join(failure, err)
	}
	unchanged := fmt.Errorf("%s keeps its present state: %w", c.Guest, failure)
	if now.Lives() && now.PID == before.PID {
		return nil, errors.Join(unchanged, image.ForgetRevert(ctx, c.Host, c.Guest))
	}
	if err := c.dropPaused(ctx); err != nil {
		return nil, errors.Join(failure, err)
	}

	if !s.External {
		if err := c.revertDisks(ctx, s); err != nil {
			return nil, errors.Join(failure, err)
		}
		if s.Memory {
			return failure, nil
		}
		return nil, nil
	}
	// libvirt has deleted the present images only if it has got as far as the new overlays.
	if intact, err := c.hasOverlays(ctx, before.Domain, s); !intact {
		return nil, errors.Join(failure, err)
	}
	if err := define(c.Host, ctx, previous); err != nil {
		return nil, errors.Join(failure, err)
	}
	return nil, errors.Join(unchanged, c.end(ctx))
}

// dropPaused ends a QEMU that a revert has started, and that has not run the guest.
func (c Change) dropPaused(ctx context.Context) error {
	return destroyIf(c.Host, ctx, c.Guest, func(d *libvirt.Domain) (bool, error) {
		state, _, err := d.GetState()
		return state == libvirt.DOMAIN_PAUSED, err
	})
}

// hasItsImages reports whether all images of a definition are known to exist.
func (c Change) hasItsImages(ctx context.Context, d *libvirtxml.Domain) (bool, error) {
	paths, err := imagesOf(ctx, c.Host, d)
	if err != nil {
		return false, err
	}
	missing, err := whyMissing(ctx, slices.Collect(maps.Values(paths))...)
	return missing == "" && err == nil, err
}

// hasOverlays is hasItsImages, but does not accept the images of an external snapshot itself. libvirt defines those before it
// loads the snapshot's memory.
func (c Change) hasOverlays(ctx context.Context, d *libvirtxml.Domain, s stored) (bool, error) {
	tops, topsErr := imagesOf(ctx, c.Host, d)
	bases, basesErr := s.images(ctx, c.Host)
	if err := errors.Join(topsErr, basesErr); err != nil {
		return false, err
	}
	for _, disk := range s.tree.FindElements("disks/disk[@snapshot='external']") {
		if target := disk.SelectAttrValue("name", ""); tops[target] != "" && tops[target] == bases[target] {
			return false, nil
		}
	}
	return c.hasItsImages(ctx, d)
}

// revertDisks applies an internal snapshot without its memory, which libvirt cannot do. The guest must be off.
func (c Change) revertDisks(ctx context.Context, s stored) error {
	err := c.Host.WithDomain(ctx, c.Guest, "select the snapshot of", func(d *libvirt.Domain) error {
		if err := checkSpace(); err != nil {
			return err
		}
		const flags = libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE | libvirt.DOMAIN_SNAPSHOT_CREATE_CURRENT
		current, err := createSnapshot(d, s.tree.String(), flags) // This waits for a revert that is still running.
		if err != nil {
			return err
		}
		return current.Free()
	})
	if err != nil {
		return err
	}

	paths, err := s.images(ctx, c.Host)
	if err != nil {
		return err
	}
	if variables := s.tree.FindElement("domain/os/nvram[@format='qcow2']"); variables != nil {
		path := cmp.Or(variables.SelectElement("source").NotNil().SelectAttrValue("file", ""), variables.Text())
		names, err := image.InternalSnapshots(ctx, path)
		if err != nil {
			return err
		}
		if slices.Contains(names, s.Name) { // The file is new after a move. It then keeps its state, like a raw one.
			paths[""] = path
		}
	}
	ctx, cancel := context.WithTimeout(ctx, revertLimit)
	defer cancel()
	for _, path := range paths {
		apply := exec.CommandContext(ctx, imageTool, "snapshot", "-a", s.Name, path)
		apply.WaitDelay = time.Second
		if output, err := apply.CombinedOutput(); err != nil {
			return fmt.Errorf("revert %s: %w: %s", path, err, bytes.TrimSpace(output))
		}
	}
	return define(c.Host, ctx, s.definition(c.Guest).String())
}

// end removes the note, and resumes a guest that the revert has left paused.
func (c Change) end(ctx context.Context) error {
	guest, err := inspect(c.Host, ctx, c.Guest)
	if err != nil {
		return err
	}
	if guest.IsOff() { // libvirt renews it only when it starts the guest itself.
		err = image.RenewGenerationID(ctx, c.Host, c.Guest)
	}
	if err = errors.Join(err, flushSnapshots(c.Guest)); err != nil {
		return err
	}
	if err := c.accept(ctx, guest); err != nil || !guest.Paused() || guest.Reason != virt.ReasonFromSnapshot {
		return err
	}
	return c.Host.Resume(context.WithoutCancel(ctx), c.Guest) // Without the note, no later process would.
}

// Settle completes a guest's revert that has failed or was interrupted, and returns its note. It returns nil if there
// is none. The snapshot's memory is used only if libvirt has loaded it.
func Settle(ctx context.Context, h *virt.Host, name string) (note *image.Revert, err error) {
	if note, err = image.PendingRevert(h, name); note == nil && !Busy(name) {
		return nil, err
	}
	c := Change{Host: h, Guest: name, Progress: func(_, _ uint64) {}}
	err = c.locked(ctx, func(guest virt.Info) (err error) {
		if note, err = image.PendingRevert(h, name); note == nil || note.Done {
			return err
		}
		c.UUID, c.Snapshot.Name = guest.UUID, note.Snapshot
		switch {
		case virt.IsStandby(guest.Domain): // The guest has gone on without these images.
			return image.ForgetRevert(ctx, h, name)
		case guest.IsOff():
			err = c.repeat(ctx, guest, *note)
		default:
			err = c.checkIdle(ctx)
		}
		if err != nil {
			return fmt.Errorf("%w (%s)", note.Pending(), err.Error()) // A missing snapshot must not pass for a missing guest.
		}
		return c.end(ctx)
	})
	return note, err
}

// checkIdle returns an error while libvirt is still reverting the guest.
func (c Change) checkIdle(ctx context.Context) error {
	return c.Host.WithDomain(ctx, c.Guest, "inspect", func(d *libvirt.Domain) error {
		job, err := jobOf(d)
		if err == nil && job.Type != libvirt.DOMAIN_JOB_NONE {
			return errors.New("libvirt is still working on it")
		}
		return err
	})
}

// repeat brings the disks of a guest that is off to one of the two states.
func (c *Change) repeat(ctx context.Context, guest virt.Info, note image.Revert) error {
	s, _, err := c.read(ctx)
	if err != nil {
		return err
	}
	if c.Snapshot = s.GuestSnapshot; s.External {
		if settled, err := c.hasOverlays(ctx, guest.Domain, s); settled || err != nil {
			return err
		}
		return errors.Join(c.revertInLibvirt(ctx, guest, s), c.dropPaused(ctx))
	}

	paths, err := s.images(ctx, c.Host)
	if err != nil {
		return err
	}
	mayHaveRun := note.Start && guest.Reason == virt.ReasonShutDown
	for _, path := range paths {
		info, err := stat(ctx, path)
		if err != nil {
			return err
		}
		mayHaveRun = mayHaveRun || info.Mode().IsRegular() && info.ModTime().After(note.Began.Add(revertLimit))
	}
	if mayHaveRun {
		return errors.New("somebody may have started the guest since")
	}
	note.Began = time.Now()
	if err := image.BeginRevert(ctx, c.Host, note); err != nil {
		return err
	}
	return c.revertDisks(ctx, s)
}
