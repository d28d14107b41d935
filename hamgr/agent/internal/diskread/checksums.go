package diskread

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
)

// Checksums answers a request of a verification from the View.
func (r *Reader) Checksums(ctx context.Context, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	under, err := r.backing(ctx, q.Disk, q.Count, 0)
	if err != nil {
		return nil, err
	}
	if q.Save != nil {
		dir, err := r.saveBlocks(q, under)
		return apiv1.Octets(dir), err
	}
	if q.NextData {
		next, err := r.View.NextData(q.Disk, q.First, under)
		return sparse.Encode(next), err
	}

	sums, err := r.View.Sums(q.Disk, q.First, q.Count, under)
	if err != nil {
		return nil, err
	}

	var data apiv1.Octets
	for _, sum := range sums {
		data = append(data, sum[:]...)
	}
	return data, nil
}

const (
	// savedBlocksDir is the subdirectory of DiskDir for the blocks that verifications have overwritten.
	savedBlocksDir = "replaced-blocks"
	// MaxSaved limits the saved blocks of one guest, in bytes, because hamgr never deletes them.
	MaxSaved = 1 << 30
)

// saveBlocks durably saves blocks of a replica before their repair, because the guest's disk may be the damaged side.
// It returns their directory.
func (r *Reader) saveBlocks(q apiv1.ChecksumRequest, under io.ReaderAt) (string, error) {
	dir := filepath.Join(r.Node.DiskDir, savedBlocksDir, filepath.Base(r.Node.DisksOf(r.Hello.Domain, r.Hello.UUID)))
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}

	switch saved, err := os.ReadDir(dir); {
	case err != nil:
		return "", err
	case len(saved)+len(*q.Save) > MaxSaved/storage.Block:
		return "", fmt.Errorf("%s has reached its limit of %d MiB; move or delete its files", dir, MaxSaved>>20)
	case storage.Short(dir, uint64(len(*q.Save))*storage.Block):
		return "", fmt.Errorf("not enough free space in %s", dir)
	}

	prefix := time.Now().UTC().Format("20060102T150405.000Z") + "-" + r.Hello.Disks[q.Disk].Target
	for _, block := range *q.Save {
		err := r.View.Blocks(q.Disk, block, 1, under, func(data []byte) error {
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
