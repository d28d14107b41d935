package diskread

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/sparse"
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
