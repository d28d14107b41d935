package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
)

// Checksums returns checksums of this host's replica of a guest, read from the device, for the guest's host to compare.
// The error has the code CodeConflict while the replica is not ready for that yet.
func (h *Host) Checksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
	key := fmt.Sprintf("%s/%d", name, q.Generation)
	job := h.views.WithKey(key)
	switch {
	case q.End && job != nil:
		job.Stop()
		return nil, nil
	case q.End:
		return nil, nil
	case q.Damaged || job == nil:
		r, err := h.borrow(name, q.Generation)
		if err != nil {
			return nil, err
		}
		defer r.users.Done()
		if q.Damaged { // A repair that did not hold counts as a failed write, so the copy is neither booted nor reused.
			_ = r.disks.Fail(errRepairLost) // It returns the failure, which flushDisks reports to the cluster.
			return nil, nil
		}
		if job, err = r.openView(key); err != nil {
			return nil, err
		}
	}
	s := job.State()
	if q.Count > apiv1.MaxSums || q.Disk < 0 || q.Disk >= len(s.hello.Disks) {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "",
			"ask for at most %d checksums of an existing disk", apiv1.MaxSums)
	}
	job.Renew()
	s.reading.Lock()
	defer s.reading.Unlock()
	under, err := s.backing(ctx, h.node.Libvirt, q.Disk)
	if err != nil {
		return nil, err
	}
	if q.Save != nil {
		dir, err := h.saveBlocks(s, q, under)
		return apiv1.Octets(dir), err
	}
	if q.NextData {
		next, err := s.view.NextData(q.Disk, q.First, under)
		return sparse.Encode(next), err
	}
	sums, err := s.view.Sums(q.Disk, q.First, q.Count, under)
	var data apiv1.Octets
	for _, sum := range sums {
		data = append(data, sum[:]...)
	}
	return data, err
}

const (
	// savedBlocksDir is the subdirectory of DiskDir for the blocks that verifications have overwritten.
	savedBlocksDir = "replaced-blocks"
	// maxSaved limits the saved blocks of one guest, in bytes, because hamgr never deletes them.
	maxSaved = 1 << 30
)

// saveBlocks durably saves blocks of a replica before their repair, because the guest's disk may be the damaged side.
// It returns their directory.
func (h *Host) saveBlocks(s *snapshot, q apiv1.ChecksumRequest, under io.ReaderAt) (string, error) {
	dir := filepath.Join(h.node.DiskDir, savedBlocksDir, filepath.Base(h.node.DisksOf(s.hello.Domain, s.hello.UUID)))
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	switch saved, err := os.ReadDir(dir); {
	case err != nil:
		return "", err
	case len(saved)+len(*q.Save) > maxSaved/storage.Block:
		return "", fmt.Errorf("%s has reached its limit of %d MiB; move or delete its files", dir, maxSaved>>20)
	case storage.Short(dir, uint64(len(*q.Save))*storage.Block):
		return "", fmt.Errorf("not enough free space in %s", dir)
	}
	prefix := time.Now().UTC().Format("20060102T150405.000Z") + "-" + s.hello.Disks[q.Disk].Target
	for _, block := range *q.Save {
		err := s.view.Blocks(q.Disk, block, 1, under, func(data []byte) error {
			if data == nil { // The device has lost the block.
				return nil
			}
			return durable.Replace(filepath.Join(dir, fmt.Sprint(prefix, "-", block*storage.Block)), data)
		})
		if err != nil {
			return "", err
		}
	}
	return dir, nil
}

var errRepairLost = errors.New("a block still differed from the guest's disk after it was written again")

// openView opens the files of a verification. They are closed when it or the replica ends, or its lease expires.
func (r *replica) openView(key string) (*jobs.Job[*snapshot], error) {
	view, err := r.disks.View()
	if errors.Is(err, storage.ErrMerging) {
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again later", "%s is still merging a resync", r.node.Name)
	}
	if err != nil {
		return nil, fmt.Errorf("open the replica of %s: %w", r.hello.Domain, err)
	}
	s := newSnapshot(r.hello)
	s.view = view
	spec := jobs.Spec{Guest: r.hello.Domain, Key: key, Lease: apiv1.SnapshotLease}
	job, err := r.host.views.Start(r.ctx, spec, s, keepOpen)
	if err != nil {
		view.Close()
	}
	if errors.Is(err, jobs.ErrRunning) { // A concurrent request has opened the files.
		return job, nil
	}
	return job, err
}
