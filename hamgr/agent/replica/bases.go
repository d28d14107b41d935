package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// If this host has set aside the image of a guest's owner, a new replica of that disk is an overlay over the image,
// which is its base. This file chooses the bases, and keeps a replica from being used once one of them has changed.
// A disk without a usable base gets a raw replica.

const (
	// setAsideWait limits the wait for the guest's previous QEMU to release its images, and for their storage to
	// respond. A raw replica would stay one.
	setAsideWait = 8 * time.Second
	// baseInterval is how often the bases of an open replica are checked.
	baseInterval = 3 * time.Second
	// basePatience is how long a guest could not have started from a base before that is given up.
	basePatience = 30 * time.Second
	// surveyLimit limits one search for data in a base.
	surveyLimit = time.Minute
	// sectorSize is the unit of an overlay, in bytes.
	sectorSize = 512
)

// basesFor returns the images on which the copy of a session or a seed may lie. It fails while one of them is being
// repaired, which takes far less time than a raw copy of it.
func (h *Host) basesFor(hello wire.Hello) (bases storage.Bases, _ error) {
	// Such a primary sends only its own overlay, and offers no checksums.
	if len(hello.Disks) == 0 || slices.ContainsFunc(hello.Disks, func(d wire.Disk) bool { return d.Backing != nil }) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(h.ctx, setAsideWait+lookupTimeout)
	defer cancel()
	copies, _ := h.node.Disks().Copies(guestIn(hello), h.node.Cluster.State()) // The plan reports an error.
	images, failure := h.awaitOwnImages(ctx, hello, copies)
	if errors.Is(failure, image.ErrRepairing) {
		return nil, failure
	}

	for _, disk := range hello.Disks {
		if o, found := images[disk.Target]; found {
			base, err := h.baseOf(ctx, hello.UUID, disk, o, copies)
			if failure = errors.Join(failure, err); err == nil {
				bases = append(bases, base)
			}
		}
	}
	if failure != nil && !hello.Seed {
		h.node.Log.Info("the replica cannot lie over all of the guest's own images", "domain", hello.Domain, "cause", failure)
	}
	return bases, nil
}

// awaitOwnImages returns the guest's images that are set aside. It does not wait for them if the replica is raw anyway.
func (h *Host) awaitOwnImages(
	ctx context.Context, hello wire.Hello, copies []diskstore.Copy,
) (map[string]image.Own, error) {
	isRaw := func(c diskstore.Copy) bool { return c.Role == core.RoleReplica && len(c.Info.Bases) == 0 }
	patient := !hello.Seed && !hello.Last && !slices.ContainsFunc(copies, isRaw)
	deadline := time.Now().Add(setAsideWait)
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(setAsideWait))
	defer cancel()
	for {
		images, err := h.node.OwnBases(ctx, hello.Domain, hello.UUID, hello.DomainXML)
		p := h.node.Cluster.State().Protections[hello.Domain]
		unfenced := err != nil && (p.Former == h.node.Name || slices.Contains(p.Copies, h.node.Name))
		unreachable := errors.Is(err, storageid.ErrStalled) || errors.Is(err, storageid.ErrUnmounted)
		passing := unfenced || unreachable || errors.Is(err, image.ErrImageInUse)
		if !patient || !passing || time.Now().After(deadline) || wait.Sleep(ctx, node.Pause) != nil {
			return images, err
		}
	}
}

// baseOf returns a set-aside image as the base of a disk, or the reason why it cannot be one.
func (h *Host) baseOf(
	ctx context.Context, uuid string, disk wire.Disk, o image.Own, copies []diskstore.Copy,
) (storage.Base, error) {
	if err := pools.CheckHealth(h.node, o.Aside); err != nil {
		return storage.Base{}, err
	}
	base, err := node.BaseFor(ctx, o)
	if err != nil {
		return base, err
	}
	if failure, found := h.refusedBases.Load(refusal{uuid, base}); found && failure.(baseFailure).lasting != nil {
		return base, failure.(baseFailure).lasting
	}
	if disk.Size%sectorSize != 0 || len(base.File) > qcow2.MaxBackingName {
		return base, fmt.Errorf("no overlay can have the size of disk %s and the path %s", disk.Target, base.File)
	}

	size := o.Size
	if size == 0 || !slices.ContainsFunc(copies, func(c diskstore.Copy) bool { return slices.Contains(c.Info.Bases, base) }) {
		reader, err := h.OpenBase(ctx, base, readLimit) // This also shows that its templates are there.
		if err != nil {
			return base, err
		}
		size = reader.Size()
		reader.Close()
	}
	if size > disk.Size {
		return base, fmt.Errorf("%s is larger than disk %s", base.File, disk.Target)
	}
	return base, nil
}

// BaseReader reads the content of a base.
type BaseReader interface {
	storage.Older
	Size() uint64
	NextData(offset uint64) (start, end uint64, err error)
}

// refusal is the key of a base that QEMU could not open for a guest.
type refusal struct {
	uuid string
	base storage.Base
}

// baseFailure describes the starts that have failed because of a base, since the last one that succeeded.
type baseFailure struct {
	since   time.Time
	lasting error // nil while the cause may pass
}

// noteRefusedBases takes the result of a start. It makes the next replica a raw file for each base that such errors have
// named for basePatience. It does not wait if a security policy or a share denies the guest's QEMU what it allows hamgr.
func (r *replica) noteRefusedBases(err error) {
	for _, base := range r.disks.Bases() {
		key := refusal{r.hello.UUID, base}
		if err == nil {
			r.host.refusedBases.Delete(key)
		} else if r.namesBase(err, base) {
			first, _ := r.host.refusedBases.LoadOrStore(key, baseFailure{since: time.Now()})
			if strings.Contains(err.Error(), "Permission denied") || time.Since(first.(baseFailure).since) >= basePatience {
				r.host.refusedBases.Store(key, baseFailure{lasting: err})
			}
		}
	}
}

// namesBase reports whether an error mentions a base or one of its templates.
func (r *replica) namesBase(err error, base storage.Base) bool {
	mentions := func(i image.Image) bool { return strings.Contains(err.Error(), i.Path) }
	top := image.Image{Path: base.File, Format: base.Format}
	chain, _ := image.WithTemplates(r.ctx, top) // If that fails, only the base itself is known.
	// A standby opens the base by its owner's name.
	if o, found, _ := image.OwnAt(r.node.Libvirt, r.hello.UUID, base.File); found {
		chain = append(chain, image.Image{Path: o.Path})
	}
	return mentions(top) || slices.ContainsFunc(chain, mentions)
}

// liesOn reports whether all of the copy's overlays that the guest still needs are over one of the plan's bases.
func (p *plan) liesOn(c diskstore.Copy) bool {
	return !slices.ContainsFunc(p.hello.Disks, func(d wire.Disk) bool {
		base, isOverlay := c.Info.Bases.Of(d.Target)
		return isOverlay && !slices.Contains(p.bases, base)
	})
}

// whyNotABase completes a sentence about an image below a copy, on which the next replica cannot lie.
func (h *Host) whyNotABase(c diskstore.Copy) string {
	for _, base := range basesInUse(c.Info) {
		o, found, _ := image.OwnAt(h.node.Libvirt, c.UUID, base.File) // Without its record, it is unavailable.
		if found && h.node.IsFormer(h.node.Cluster.State(), c.Domain, o) {
			return "was no longer the guest's own"
		}
	}
	return "was unavailable"
}

// withoutBases returns the disks as a copy over bases stores them. The size of an overlay is not known in advance.
func withoutBases(disks []wire.Disk, bases storage.Bases) []wire.Disk {
	disks = slices.Clone(disks)
	for i := range disks {
		if _, isOverlay := bases.Of(disks[i].Target); isOverlay {
			disks[i].Allocated = 0
		}
	}
	return disks
}

// checkBases is node.CheckBases, but does not touch storage that is known to have failed.
func (h *Host) checkBases(ctx context.Context, uuid string, bases storage.Bases) error {
	if len(bases) == 0 {
		return nil
	}
	if err := pools.CheckHealth(h.node, bases.Files()...); err != nil {
		return err
	}
	return h.node.CheckBases(ctx, uuid, bases)
}

// failIfBaseLost lists a replica as failed while one of its bases is lost. Nothing is stored, because the owner may put
// the image back. A copy without a commit is compared in full anyway.
func (h *Host) failIfBaseLost(c *diskstore.Copy) {
	if c.Role != core.RoleReplica || c.Info.Commit.Session == "" || c.State == core.CopyFailed || c.State == core.CopyUnknown {
		return
	}
	if err := h.checkBases(h.ctx, c.UUID, basesInUse(c.Info)); errors.Is(err, node.ErrBaseLost) {
		c.State, c.Problem, c.Info.Err, c.Info.Until = core.CopyFailed, err.Error(), err, time.Time{}
	}
}

// basesInUse returns the bases of a copy, without those of disks that had been detached by its last commit.
func basesInUse(info storage.Info) storage.Bases {
	return slices.DeleteFunc(slices.Clone(info.Bases), func(b storage.Base) bool {
		return info.Hello != nil && !slices.ContainsFunc(info.Hello.Disks, func(d wire.Disk) bool { return d.Target == b.Target })
	})
}

// watchBases fails the replica when it loses a base. It returns when the stream has ended.
//
// In restart mode no standby has the bases open, so their owner can remove a volume or unmount a share. The image may
// come back, so that replica is given up, but stays intact until another one replaces it.
func (r *replica) watchBases() {
	for present := time.Now(); wait.Sleep(r.stream, baseInterval) == nil; {
		err := r.host.checkBases(r.stream, r.hello.UUID, r.disks.Bases())
		absent := errors.Is(err, fs.ErrNotExist) || errors.Is(err, storageid.ErrUnmounted)
		switch {
		case errors.Is(err, node.ErrBaseLost) && r.stream.Err() == nil:
			_ = r.disks.Fail(err) // It returns the failure, which flushDisks reports to the cluster.
			return
		case !absent || !r.hello.Boot:
			present = time.Now()
		case time.Since(present) >= basePatience:
			r.giveUp(r.stream, fmt.Sprintf("the image below its replica on %s is missing: %v", r.node.Name, err))
			r.disconnect()
			return
		}
	}
}

// surveyBases finds the holes in the bases of an open copy. Without them, the copy only takes more time and space.
func (h *Host) surveyBases(ctx context.Context, hello wire.Hello, disks *storage.Disks) {
	for i, disk := range hello.Disks {
		base, isOverlay := disks.Bases().Of(disk.Target)
		if !isOverlay {
			continue
		}
		reader, err := h.OpenBase(ctx, base, surveyLimit)
		if err == nil {
			err = disks.SurveyBase(ctx, i, reader.NextData)
			reader.Close()
		}
		if err != nil && ctx.Err() == nil {
			h.node.Log.Info("the empty parts of an image are not known", "domain", hello.Domain, "image", base.File, "cause", err)
		}
	}
}
