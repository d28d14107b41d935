package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/replica/diskread"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// maxSnapshots limits the open snapshots of one host, because each one slows down the commits of its guest.
const maxSnapshots = 16

// Snapshot takes a snapshot of the replica that this host has of a guest in its current generation.
func (h *Host) Snapshot(p core.Protection) (apiv1.Snapshot, error) {
	s := &diskread.Reader{Node: h.node}
	out := apiv1.Snapshot{
		Node: h.node.Name, Domain: p.Domain, UUID: p.UUID, Time: time.Now(), Consistency: apiv1.CrashConsistent,
	}
	if len(h.snapshots.Running()) >= maxSnapshots {
		return out, fmt.Errorf("%d backups are already reading from %s", maxSnapshots, h.node.Name)
	}

	dirs := h.dirsOf(p.UUID)
	dirs.Lock() // keeps a new session from opening the replica before this snapshot is registered
	defer dirs.Unlock()
	job, err := h.startSnapshot(p, s)
	if err != nil {
		s.Close()
		return out, err
	}
	if s.Own != nil {
		out.Consistency = apiv1.WasOff
	} else { // Otherwise the bitmap ends with this snapshot.
		out.Bitmap, out.EarlierBitmaps = s.Snapshot.Bitmap, s.Snapshot.EarlierBitmaps()
	}

	for _, d := range s.Hello.Disks {
		if !image.IsFirmwareTarget(d.Target) { // firmware comes last, so the disks keep their indexes
			out.Disks = append(out.Disks, apiv1.SnapshotDisk{Target: d.Target, Size: d.Size})
		}
	}
	out.ID, out.XML, out.Firmware = job.ID, s.Hello.DomainXML, (*apiv1.Firmware)(s.Hello.Firmware)
	return out, nil
}

// startSnapshot fills s, and starts the job that keeps it open.
func (h *Host) startSnapshot(p core.Protection, s *diskread.Reader) (*jobs.Job[*diskread.Reader], error) {
	if err := h.takeSnapshot(p, s); err != nil {
		return nil, err
	}
	if err := h.node.Storage.Failed(s.Images...); err != nil {
		return nil, err
	}
	return h.snapshots.Start(h.ctx, jobs.Spec{Guest: anyGuest, Lease: apiv1.SnapshotLease}, s, keepOpen)
}

// takeSnapshot fills s from the guest's replica, or from the copy of a guest that is off.
func (h *Host) takeSnapshot(p core.Protection, s *diskread.Reader) error {
	if p.Phase == core.Protected {
		r, err := h.borrow(p.Domain, p.Generation)
		if err != nil {
			return err
		}
		defer r.users.Done()
		s.Hello = r.current()
		s.Images, s.Bases = node.ImagesOf(r.disks, s.Hello), r.disks.Bases()
		s.Snapshot, err = r.disks.Snapshot()
		return err
	}
	if p.Phase != core.Off || !h.idle(p.Domain) {
		return fmt.Errorf("%s has no complete replica of %s now", h.node.Name, p.Domain)
	}

	c, copies, err := h.newestBootable(p)
	if err != nil {
		return fmt.Errorf("%s does not have the disks of %s as of its shutdown: %w", h.node.Name, p.Domain, err)
	}
	if !hasLastWrites(p, c, copies) {
		return fmt.Errorf("%s does not have the disks of %s as of its shutdown", h.node.Name, p.Domain)
	}

	s.Hello = *c.Info.Hello
	s.Own, err = storage.Open(c.Dir, storage.OpenOptions{Session: s.Hello.Session, Disks: s.Hello.Disks})
	if err != nil {
		return err
	}
	s.Images, s.Bases = node.ImagesOf(s.Own, s.Hello), s.Own.Bases()
	s.Snapshot, err = s.Own.Snapshot()
	return err
}

// hasLastWrites reports whether c, one of the copies, is the guest's disks as of its shutdown. A start that has failed
// since then has raised the generation without changing them.
func hasLastWrites(p core.Protection, c diskstore.Copy, copies []diskstore.Copy) bool {
	afterFailedStart := p.Spare.Complete && p.Spare.CompleteAt != 0
	return c.Position.Generation == p.Generation || afterFailedStart && c.Dir == copies[len(copies)-1].Dir
}

// anyGuest is the guest of every snapshot's job, because a request to read a snapshot has only its ID.
const anyGuest = ""

// keepOpen is the job of a snapshot. It closes the snapshot when the job is stopped or its lease expires.
func keepOpen(ctx context.Context, job *jobs.Job[*diskread.Reader]) error {
	<-ctx.Done()
	job.State().Close()
	return nil
}

// hasSnapshotOf reports whether a backup is reading a guest's replica.
func (h *Host) hasSnapshotOf(name string) bool {
	return slices.ContainsFunc(h.snapshots.Running(), func(job *jobs.Job[*diskread.Reader]) bool {
		return job.State().Hello.Domain == name
	})
}

// endSnapshotsOf ends the snapshots of a guest that was off. Call it before its replica is written to again.
func (h *Host) endSnapshotsOf(name string) {
	for _, job := range h.snapshots.Running() {
		if s := job.State(); s.Own != nil && s.Hello.Domain == name {
			job.Stop()
		}
	}
}

// ReadSnapshot answers a request of a backup; see diskread.Reader.Read.
func (h *Host) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (data apiv1.Octets, err error) {
	job := h.snapshots.Get(anyGuest, id)
	if job == nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "",
			"the snapshot on %s has ended: the guest was started, hamgr was restarted, or it was not read for %v",
			h.node.Name, apiv1.SnapshotLease)
	}
	if q.End {
		job.Stop()
		return nil, nil
	}
	job.Renew()
	return job.State().Read(ctx, q)
}
