package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// maxSnapshots limits the open snapshots of one host, because each one slows down the commits of its guest.
const maxSnapshots = 16

// snapshot is an open snapshot of a replica's disks, which hamgr backup or a rehearsal reads.
type snapshot struct {
	*storage.Snapshot
	hello wire.Hello
	own   *storage.Disks // opened for this snapshot because the guest is off; otherwise nil
	view  *storage.View  // replaces Snapshot for a verification

	reading sync.Mutex            // held during a request; guards under
	under   map[int]*image.Reader // the backing images of overlays, by disk
}

func newSnapshot(h wire.Hello) *snapshot { return &snapshot{hello: h, under: map[int]*image.Reader{}} }

// Snapshot takes a snapshot of the replica that this host has of a guest in its current generation.
func (h *Host) Snapshot(p core.Protection) (apiv1.Snapshot, error) {
	s := newSnapshot(wire.Hello{})
	out := apiv1.Snapshot{
		Node: h.node.Name, Domain: p.Domain, UUID: p.UUID, Time: time.Now(), Consistency: apiv1.CrashConsistent,
	}
	if len(h.snapshots.Running()) >= maxSnapshots {
		return out, fmt.Errorf("%d backups are already reading from %s", maxSnapshots, h.node.Name)
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock() // keeps a new session from opening the replica before this snapshot is registered
	defer dirs.Unlock()
	var job *jobs.Job[*snapshot]
	err := h.takeSnapshot(p, s)
	if err == nil {
		job, err = h.snapshots.Start(h.ctx, jobs.Spec{Guest: anyGuest, Lease: apiv1.SnapshotLease}, s, keepOpen)
	}
	if err != nil {
		s.close()
		return out, err
	}
	if s.own != nil {
		out.Consistency = apiv1.WasOff
	}
	for _, d := range s.hello.Disks {
		if !image.IsFirmwareTarget(d.Target) { // firmware comes last, so the disks keep their indexes
			out.Disks = append(out.Disks, apiv1.SnapshotDisk{Target: d.Target, Size: d.Size})
		}
	}
	out.ID, out.XML, out.Firmware = job.ID, s.hello.DomainXML, (*apiv1.Firmware)(s.hello.Firmware)
	return out, nil
}

// takeSnapshot fills s from the guest's replica, or from the copy of a guest that is off.
func (h *Host) takeSnapshot(p core.Protection, s *snapshot) error {
	if p.Phase == core.Protected {
		r, err := h.borrow(p.Domain, p.Generation)
		if err != nil {
			return err
		}
		defer r.users.Done()
		s.hello = r.current()
		s.Snapshot, err = r.disks.Snapshot()
		return err
	}
	if p.Phase != core.Off || !h.idle(p.Domain) {
		return fmt.Errorf("%s has no complete replica of %s now", h.node.Name, p.Domain)
	}
	c, err := h.newestBootable(p)
	if err != nil || c.Position.Generation != p.Generation {
		return errors.Join(fmt.Errorf("%s does not have the disks of %s as of its shutdown", h.node.Name, p.Domain), err)
	}
	s.hello = *c.Info.Hello
	if s.own, err = storage.Open(c.Dir, storage.OpenOptions{Session: s.hello.Session, Disks: s.hello.Disks}); err == nil {
		s.Snapshot, err = s.own.Snapshot()
	}
	return err
}

// anyGuest is the guest of every snapshot's job, because a request to read a snapshot has only its ID.
const anyGuest = ""

// keepOpen is the job of a snapshot. It closes the snapshot when the job is stopped or its lease expires.
func keepOpen(ctx context.Context, job *jobs.Job[*snapshot]) error {
	<-ctx.Done()
	job.State().close()
	return nil
}

// endSnapshotsOf ends the snapshots of a guest that was off. Call it before its replica is written to again.
func (h *Host) endSnapshotsOf(name string) {
	for _, job := range h.snapshots.Running() {
		if s := job.State(); s.own != nil && s.hello.Domain == name {
			job.Stop()
		}
	}
}

func (s *snapshot) close() {
	if s.Snapshot != nil {
		s.Close()
	}
	if s.own != nil {
		_ = s.own.Close() // the files are kept
	}
	go func() { // a request that holds the lock may hang on shared storage
		s.reading.Lock()
		defer s.reading.Unlock()
		for _, image := range s.under {
			image.Close()
		}
		s.under = nil
		if s.view != nil {
			s.view.Close()
		}
	}()
}

// ReadSnapshot returns the requested checksums followed by the requested blocks, or else which blocks are in use.
func (h *Host) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (data apiv1.Octets, err error) {
	job := h.snapshots.Get(anyGuest, id)
	if job == nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "",
			"the snapshot on %s has ended: the guest was started, hamgr was restarted, or it was not read for %v",
			h.node.Name, apiv1.SnapshotLease)
	}
	s := job.State()
	switch {
	case len(q.Blocks) > apiv1.MaxBlocks || q.Sums > apiv1.MaxSums || q.Disk < 0 || q.Disk >= len(s.hello.Disks):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "",
			"a read is limited to one disk, %d blocks and %d checksums", apiv1.MaxBlocks, apiv1.MaxSums)
	case q.End:
		job.Stop()
		return nil, nil
	}
	job.Renew()
	s.reading.Lock()
	defer s.reading.Unlock()
	under, err := s.backing(ctx, h.node.Libvirt, q.Disk)
	if err != nil {
		return nil, err
	}
	var allocated []byte
	switch {
	case q.NextData:
		var next uint64
		next, err = s.NextData(q.Disk, q.First, under)
		data = sparse.Encode(next)
	case q.Allocation:
		return s.Allocation(q.Disk, q.First, q.Sums, under)
	case q.Sums > 0:
		allocated, err = s.Allocation(q.Disk, q.First, q.Sums, under)
	}
	var buf [storage.Block]byte
	data = slices.Grow(data, len(q.Blocks)*storage.Block)
	for i := 0; i < len(allocated) && err == nil; i++ {
		var block []byte
		if allocated[i] != 0 {
			block, err = s.Read(&buf, q.Disk, q.First+uint64(i), under)
		}
		sum := wire.SumOf(block)
		data = append(data, sum[:]...)
	}
	for i := 0; i < len(q.Blocks) && err == nil; i++ {
		var block []byte
		block, err = s.Read(&buf, q.Disk, q.Blocks[i], under)
		data = append(data, block...)
	}
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot on %s has ended: %v", h.node.Name, err)
	}
	return data, nil
}

// backing returns the shared image under an overlay, or nil for a raw disk. It opens the image on first use. The image
// does not change while the guest is protected.
func (s *snapshot) backing(ctx context.Context, host *virt.Host, disk int) (io.ReaderAt, error) {
	d := s.hello.Disks[disk]
	switch {
	case d.Backing == nil:
		return nil, nil
	case s.under == nil:
		return nil, storage.ErrReplicaEnded
	case s.under[disk] != nil:
		return s.under[disk], nil
	}
	images, err := image.Open(context.WithoutCancel(ctx), host, backingReadLimit,
		mirror.Image{Name: d.Target, Path: d.Backing.File, Format: d.Backing.Format})
	if err != nil {
		return nil, err
	}
	s.under[disk] = images[0]
	return images[0], nil
}

// backingReadLimit limits one read of a shared image. It can be long, because the guest does not wait for it.
const backingReadLimit = 30 * time.Second
