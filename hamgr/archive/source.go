package archive

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/sparse"
)

// Source is a snapshot of a guest and the means to read it.
type Source struct {
	apiv1.Snapshot
	Read func(apiv1.SnapshotRead) ([]byte, error) // must be safe for concurrent use
}

// surveyUsed calls ask concurrently for ranges of blocks that cover all data of a disk in the snapshot and in parent. It
// passes the answers to visit in order.
func surveyUsed[T any](
	ctx context.Context, from Source, disk int, parent *sums,
	ask func(first uint64, n int) (T, error), visit func(first uint64, answer T) error,
) error {
	requests := inflight.Pipeline{MaxDepth: requestsAhead}
	defer requests.Close()
	nextData := sparse.Any(
		func(first uint64) (start, end uint64, err error) {
			start = parent.nextData(first)
			return start, start, nil
		},
		func(first uint64) (start, end uint64, err error) {
			answer, err := from.Read(apiv1.SnapshotRead{Disk: disk, First: first, NextData: true})
			start, end = sparse.Decode(answer, first)
			return start, end, err
		})
	total := Disk{Size: from.Disks[disk].Size}.blocks()
	for first := uint64(0); first < total; first += surveyBlocks {
		next, err := nextData(first)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if first = next; first >= total {
			break
		}
		var answer T
		if err := requests.Go(func() (err error) {
			answer, err = ask(next, int(min(surveyBlocks, total-next)))
			return err
		}, func() error { return visit(next, answer) }); err != nil {
			return err
		}
	}
	return requests.Wait()
}

func readSums(from Source, disk int, first uint64, n int) ([]sum, error) {
	data, err := from.Read(apiv1.SnapshotRead{Disk: disk, First: first, Sums: uint64(n)})
	if err != nil {
		return nil, err
	}
	if uint64(len(data)) != uint64(n)*sumSize {
		return nil, fmt.Errorf("received %d bytes for %d checksums of disk %s", len(data), n, from.Disks[disk].Target)
	}
	return parseSums(data), nil
}
