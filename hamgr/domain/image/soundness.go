package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// A merge may write only to an image that is closed and sound.
//
// A qcow2 image with lazy reference counts is dirty after a crash: its counts are stale. QEMU repairs them when it opens
// the image for writing. It does not when a merge reopens a backing file, and then overwrites clusters that are in use.
// A dirty image is therefore repaired before a guest's QEMU opens it as a base, and a QEMU that has opened it earlier
// never merges into it. Such a merge leaves wrong counts in an image that looks clean, so the counts are checked too.
//
// Both steps read all of an image's tables. They run in the background, and hold no lock meanwhile.

// ErrRepairing means that the caller's time has ended before the repair of an image.
var ErrRepairing = errors.New("it was not closed, and is still being repaired")

const (
	// examineLimit, and one second for each examineRate bytes of the disk, limit the repair or the check of an image.
	examineLimit, examineRate = 10 * time.Minute, 1 << 30
	// largestDisk stands for the size of a disk if that is not at hand.
	largestDisk = 16 << 40
	// maxExaminations is how many images a host repairs at a time, and how many it checks.
	maxExaminations = 4
)

// examination is one kind of work on images.
type examination struct {
	flights singleflight.Group
	turns   *semaphore.Weighted
}

var (
	repairs = examination{turns: semaphore.NewWeighted(maxExaminations)}
	checks  = examination{turns: semaphore.NewWeighted(maxExaminations)}
)

// run starts work on an image, unless that is under way, and waits for its result. If ctx ends first, the work goes on.
func (x *examination) run(ctx context.Context, o Own, work func(context.Context) error) (ended bool, _ error) {
	result := x.flights.DoChan(o.Aside, func() (any, error) {
		ctx := context.WithoutCancel(ctx)
		_ = x.turns.Acquire(ctx, 1) // Each holder has a time limit.
		defer x.turns.Release(1)
		ctx, cancel := context.WithTimeout(ctx, examineTime(o.Size))
		defer cancel()
		return nil, work(ctx)
	})
	select {
	case r := <-result:
		return true, r.Err
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}

func examineTime(size uint64) time.Duration {
	return examineLimit + time.Duration(size/examineRate)*time.Second
}

// needsExamination reports whether an image has metadata that may be stale or corrupt.
func (o Own) needsExamination() bool {
	return o.IsAside && o.Format == "qcow2" && !o.onNetwork() && !o.Checked && o.Damage == ""
}

// Damaged returns an error if a set-aside image has failed its check.
func (o Own) Damaged() error {
	if o.Damage == "" {
		return nil
	}
	return fmt.Errorf("%s is damaged (%s)", o.Aside, o.Damage)
}

// ExamineOwn repairs and checks a guest's set-aside images. It leaves a dirty image that is below a copy to Prepare,
// because no guest could start from that copy meanwhile.
func ExamineOwn(ctx context.Context, h *virt.Host, uuid string) error {
	images, err := OwnImages(h, uuid)
	for _, o := range images {
		if !o.needsExamination() || o.Merging || o.Unfit != "" {
			continue
		}
		dirty, failure := o.isDirty(ctx)
		if dirty && !o.Repairing {
			if above, unknown := OverlaysOn(ctx, h, uuid, o); len(above) > 0 || unknown != nil {
				continue
			}
		}
		if failure == nil {
			failure = o.repair(ctx, h, uuid)
		}
		if failure == nil {
			failure = o.checkMetadata(ctx, h, uuid)
		}
		err = errors.Join(err, failure)
	}
	return err
}

// checkPatience is how long a new overlay waits for the check of its base. Reading a base is safe without the result.
const checkPatience = time.Second

// Prepare returns nil if a set-aside image is closed, and not known to be damaged. Errors: ErrRepairing, ErrImageInUse.
func (o Own) Prepare(ctx context.Context, h *virt.Host, uuid string) error {
	if err := o.repair(ctx, h, uuid); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkPatience)
	defer cancel()
	if err := o.checkMetadata(ctx, h, uuid); errors.Is(err, errDamaged) {
		return err
	}
	return nil
}

// isDirty reports whether an image needs a repair, or one has been interrupted.
func (o Own) isDirty(ctx context.Context) (bool, error) {
	if o.Repairing || !o.needsExamination() {
		return o.Repairing, nil
	}
	return AtEitherName(ctx, o, func(path string) (bool, error) { return isDirty(ctx, path) })
}

func isDirty(ctx context.Context, path string) (bool, error) {
	return readStorage(ctx, path, func() (bool, error) {
		dirty, err := readImage(path, func(f *os.File) (bool, error) { return qcow2.IsDirty(f) })
		if errors.Is(err, io.EOF) { // The check reports that.
			err = nil
		}
		return dirty, err
	})
}

// repair closes a set-aside image that is dirty. The overlays on it stay valid. Errors: ErrRepairing, ErrImageInUse.
func (o Own) repair(ctx context.Context, h *virt.Host, uuid string) error {
	dirty, err := o.isDirty(ctx)
	if !dirty || err != nil {
		return err
	}
	ended, err := repairs.run(ctx, o, func(ctx context.Context) error {
		if err := o.editSame(ctx, h, uuid, func(e *ownEdit, o *Own) error { return e.beginRepair(ctx, o) }); err != nil {
			return err
		}
		failure := repairImage(ctx, h, o.Aside)
		err := o.editSame(ctx, h, uuid, func(e *ownEdit, o *Own) error { return e.endRepair(ctx, o) })
		if err = errors.Join(failure, err); err == nil {
			h.Log.Info("repaired an image that was not closed", "image", o.Aside)
		}
		return err
	})
	if !ended {
		err = ErrRepairing
	}
	if err != nil {
		return fmt.Errorf("repair %s: %w", o.Aside, err)
	}
	return nil
}

// editSame is editImage, but fails unless the image is still set aside with the same data.
func (o Own) editSame(ctx context.Context, h *virt.Host, uuid string, edit func(*ownEdit, *Own) error) error {
	return editImage(ctx, h, uuid, o.Target, func(e *ownEdit, now *Own) error {
		if !now.IsAside || now.Stamp != o.Stamp {
			return ErrImageInUse
		}
		return edit(e, now)
	})
}

func (e *ownEdit) beginRepair(ctx context.Context, o *Own) (err error) {
	if o.Merging || e.isOnLoan(*o) {
		return ErrImageInUse
	}
	if o.isLent(ctx) { // A crash has left it so.
		if err := e.takeBack(ctx, *o); err != nil {
			return err
		}
	}
	if err := cmp.Or(o.Check(ctx).Err, checkNoQEMU(ctx, e.host, e.uuid), checkUnlocked(ctx, o.Aside)); err != nil {
		return err
	}
	if o.Repaired, err = versionOfBase(ctx, o.Aside); err != nil {
		return err
	}
	o.Repairing = true
	if err := e.save(); err != nil || !o.Block {
		return err
	}
	return o.setReadOnly(ctx, o.Aside, false)
}

// endRepair records the result of a repair, whether or not that has succeeded.
func (e *ownEdit) endRepair(ctx context.Context, o *Own) (err error) {
	if err := awaitUnlocked(ctx, o.Aside); err != nil {
		return err
	}
	if err := flushImage(ctx, o.Aside); err != nil {
		return err
	}
	if o.Repaired, err = versionOfBase(ctx, o.Aside); err != nil {
		return err
	}
	if o.Block {
		if err := o.setReadOnly(ctx, o.Aside, true); err != nil {
			return err
		}
	}
	o.Repairing = false
	return e.save()
}

// dataVersion returns the version by which overlays know a set-aside file. A repair changes the file, but not its data.
func (o Own) dataVersion(ctx context.Context) (wire.BaseVersion, error) {
	now, err := AtEitherName(ctx, o, func(path string) (wire.BaseVersion, error) { return versionOfBase(ctx, path) })
	if err == nil && o.Repaired != (wire.BaseVersion{}) && baseFits(baseRecord(o.Repaired, o.Repairing), now) {
		now.Size, now.Modified = o.Version.Size, o.Version.Modified
	}
	return now, err
}

// checkNoQEMU returns ErrImageInUse if a guest, its standby or its stand-in is active here. libvirt gives each of them its
// own /dev, which hides their locks on a device.
func checkNoQEMU(ctx context.Context, h *virt.Host, uuid string) error {
	users, err := virt.CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		id, _ := d.GetUUIDString() // Neither call asks libvirt's daemon.
		name, _ := d.GetName()
		return name, id == uuid || name == virt.StandInName(uuid) || name == virt.TrialName(uuid)
	})
	if len(users) > 0 {
		return ErrImageInUse
	}
	return err
}

// repairImage has a QEMU without a guest open a qcow2 image for writing, and close it. An interruption leaves it dirty.
func repairImage(ctx context.Context, h *virt.Host, path string) error {
	emulator, err := findEmulator(h, ctx, false)
	if err != nil {
		return err
	}
	qemu, _, err := h.QEMUUser(ctx, &libvirtxml.Domain{Type: "qemu"})
	if err != nil {
		return err
	}
	info, err := statImage(ctx, path)
	if err != nil {
		return err
	}
	writer, err := readStorage(ctx, path, func() (asuser.User, error) { // A share may deny access to root.
		canWrite := func() error { return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK, unix.AT_EACCESS) }
		return asuser.First(canWrite, qemu, asuser.OwnerOf(path))
	})
	if err != nil {
		return err
	}

	image := mirror.Image{Path: path, Format: "qcow2", Device: !info.Mode().IsRegular()}
	return mirror.OpenAndClose(ctx, writer.Credential(), openTimeout, emulator, image)
}

var errDamaged = errors.New("hamgr does not write to it")

// checkMetadata checks a set-aside image that is closed, unless that has been done, and records the result.
// Errors: errDamaged.
func (o Own) checkMetadata(ctx context.Context, h *virt.Host, uuid string) error {
	if o.needsExamination() {
		_, err := checks.run(ctx, o, func(ctx context.Context) error {
			_, result := AtEitherName(ctx, o, func(path string) (any, error) { return nil, checkClosed(ctx, path) })
			if result != nil && !errors.Is(result, qcow2.ErrCorrupt) {
				return result
			}
			return o.editSame(ctx, h, uuid, func(e *ownEdit, o *Own) error {
				if err := o.Check(ctx).Err; err != nil || o.Repairing { // Somebody has written to it meanwhile.
					return cmp.Or(err, ErrRepairing)
				}
				if o.Checked = result == nil; !o.Checked {
					o.Damage = result.Error()
				}
				return e.save()
			})
		})
		if err == nil {
			o, _, err = OwnAt(h, uuid, o.Aside)
		}
		if err != nil {
			return fmt.Errorf("check the image's metadata: %w", err)
		}
	}
	if err := o.Damaged(); err != nil {
		return fmt.Errorf("%w, so %w", err, errDamaged)
	}
	return nil
}

var errNotClosed = errors.New("it was not closed, so a merge would destroy data")

// checkClosed checks the metadata of a qcow2 image. Errors: errNotClosed, qcow2.ErrCorrupt.
func checkClosed(ctx context.Context, path string) error {
	if dirty, err := isDirty(ctx, path); dirty || err != nil {
		return cmp.Or(err, errNotClosed)
	}
	_, err := storageid.Once(ctx, examineTime(largestDisk), "check "+path, func() (any, error) {
		return readImage(path, func(f *os.File) (any, error) {
			size, err := f.Seek(0, io.SeekEnd)
			if err != nil {
				return nil, err
			}
			return nil, qcow2.Check(ctx, f, size)
		})
	})
	return err
}

// baseState is what the QEMU that would merge a disk knows about the image below its overlay.
type baseState struct {
	dirty    bool
	writable bool // It has merged into the image before. QEMU before 9.1 does not close it after a cancelled merge.
}

// queryBase asks QEMU rather than the file, because QEMU keeps the counts that it has read even if the file is repaired.
// Tests replace it.
var queryBase = func(ctx context.Context, h guestHost, name, target string) (s baseState, err error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return s, err
	}
	drives, err := queryDrives(ctx, h, name)
	if err != nil {
		return s, err
	}
	drive := driveOf(i.Domain, target, drives)
	if drive == nil || drive.Image.Backing == nil {
		return s, fmt.Errorf("QEMU did not report the image below disk %s", target)
	}
	base := drive.Image.Backing
	if s.dirty = base.Dirty; base.Format != "qcow2" {
		return s, nil
	}

	type node struct {
		Image    imageInfo
		ReadOnly bool `json:"ro"`
	}
	var nodes []node
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	err = monitorOf(h, name).Execute(ctx, "query-named-block-nodes", nil, &nodes)
	s.writable = slices.ContainsFunc(nodes, func(n node) bool {
		return n.Image.File == base.File && n.Image.Format == base.Format && !n.ReadOnly
	})
	return s, err
}

// qemuPID is virt.QEMUPID. Tests replace it.
var qemuPID = virt.QEMUPID

// checkSound returns nil if the QEMU of a domain may merge the overlay into the guest's own image.
func (o ownOverlay) checkSound(ctx context.Context, h *virt.Host, uuid, domain string) error {
	base, err := queryBase(ctx, h, domain, o.target)
	if err == nil {
		err = o.checkOpenIn(ctx, qemuPID(domain))
	}
	if err != nil {
		return err
	}
	if base.writable && o.own.Merging && o.own.Checked { // The image's changes since its check are QEMU's own.
		return nil
	}
	if base.dirty || base.writable {
		return fmt.Errorf("%w; hamgr repairs it when you run hamgr stop %s and hamgr start %[2]s, or move the guest away",
			errNotClosed, shell.Arg(o.guest))
	}
	o.own.Checked = o.own.Checked && !o.own.Merging // An earlier merge may have been cut short.
	return o.own.checkMetadata(ctx, h, uuid)
}

// checkSharedBase is checkSound for the overlay on a shared image.
func checkSharedBase(ctx context.Context, h *virt.Host, name string, d Disk) error {
	base, err := queryBase(ctx, h, name, d.Target)
	switch {
	case err != nil || base.writable:
		return err
	case base.dirty:
		return fmt.Errorf("%w; shut the guest down, and start it a minute later, when hamgr has repaired the image", errNotClosed)
	case d.Backing.Format != "qcow2" || isNetworkID(d.Backing.Path):
		return nil
	}
	return checkClosed(ctx, d.Backing.Path)
}

// repairBases closes the dirty images below the overlays of a guest that is off. The caller holds the lock on its merges.
func repairBases(ctx context.Context, h *virt.Host, i virt.Info) (err error) {
	for target, top := range writableImages(i.Domain) {
		if !h.Images.Owns(top.Path) || top.Format != "qcow2" {
			continue
		}
		o, failure := readOverlayOf(ctx, h, i, target, top.Path)
		switch {
		case failure != nil:
		case o.own.IsAside:
			failure = o.own.repair(ctx, h, i.UUID)
		default:
			failure = o.repairShared(ctx, h)
		}
		err = errors.Join(err, failure)
	}
	return err
}

// repairShared repairs a shared image that a crash during a merge has left dirty.
func (o overlay) repairShared(ctx context.Context, h *virt.Host) error {
	if !filepath.IsAbs(o.base) || h.Images.Owns(o.base) || storage.IsOwnOverlay(o.path) {
		return nil
	}
	format, err := storageid.Call(ctx, o.path, func() (string, error) { return storage.BaseFormat(o.path) })
	if format != "qcow2" || err != nil {
		return err
	}
	if dirty, err := isDirty(ctx, o.base); !dirty || err != nil {
		return err
	}
	if err := checkUnlocked(ctx, o.base); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, examineTime(largestDisk))
	defer cancel()
	idle := func() bool { return awaitUnlocked(ctx, o.base) == nil }
	return o.whileWriting(ctx, func() error { return repairImage(ctx, h, o.base) }, idle)
}
