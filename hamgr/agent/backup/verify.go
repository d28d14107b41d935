package backup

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
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
)

// Checksums returns checksums of this host's replica of a guest, read from the device, for the guest's host to compare.
// The error has the code CodeConflict while the replica is not ready for that yet.
func (b *Backups) Checksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
	key := fmt.Sprintf("%s/%d", name, q.Generation)
	job := b.views.WithKey(key)
	switch {
	case q.End && job != nil:
		job.Stop()
		return nil, nil
	case q.End:
		return nil, nil
	case q.Damaged:
		return nil, b.failReplica(name, q.Generation)
	case job == nil:
		var err error
		if job, err = b.openView(key, name, q.Generation); err != nil {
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
	under, err := s.backing(ctx, b.node.Libvirt, q.Disk)
	if err != nil {
		return nil, err
	}
	if q.Save != nil {
		dir, err := b.saveBlocks(s, q, under)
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
func (b *Backups) saveBlocks(s *snapshot, q apiv1.ChecksumRequest, under io.ReaderAt) (string, error) {
	dir := filepath.Join(b.node.DiskDir, savedBlocksDir, filepath.Base(b.node.DisksOf(s.hello.Domain, s.hello.UUID)))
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

func (b *Backups) replicaIn(name string, generation uint64) (*standby, error) {
	s := b.of(name)
	if s == nil || s.hello.Generation != generation {
		return nil, fmt.Errorf("%s has no replica of %s in generation %d", b.node.Name, name, generation)
	}
	return s, nil
}

var errRepairLost = errors.New("a block still differed from the guest's disk after it was written again")

// failReplica treats a repair that did not hold like a failed write. The standby reports that to the cluster, and the
// copy is neither booted nor reused.
func (b *Backups) failReplica(name string, generation uint64) error {
	s, err := b.replicaIn(name, generation)
	if err == nil {
		_ = s.disks.Fail(errRepairLost) // It returns the failure that it has recorded.
	}
	return err
}

// openView opens the files of a verification. They are closed when it ends, or when it has not read for a while.
func (b *Backups) openView(key, name string, generation uint64) (*jobs.Job[*snapshot], error) {
	standby, err := b.replicaIn(name, generation)
	if err != nil {
		return nil, err
	}
	view, err := standby.disks.View()
	if errors.Is(err, storage.ErrMerging) {
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again later", "%s is still merging a resync", b.node.Name)
	}
	if err != nil {
		return nil, fmt.Errorf("open the replica of %s: %w", name, err)
	}
	s := &snapshot{hello: standby.hello, view: view, under: map[int]*image.Reader{}}
	spec := jobs.Spec{Guest: name, Key: key, Lease: apiv1.SnapshotLease}
	job, err := b.views.Start(context.Background(), spec, s, keepOpen)
	if errors.Is(err, jobs.ErrRunning) { // A concurrent request has opened the files.
		view.Close()
		return job, nil
	}
	return job, err
}
