package archive

import (
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/sparse"
)

// Source is a snapshot of a guest and the means to read it.
type Source struct {
	apiv1.Snapshot
	Read func(apiv1.SnapshotRead) ([]byte, error) // must be safe for concurrent use
}

// eachUsed calls visit for ranges of blocks that cover all data of a disk in the snapshot and in parent.
func (from Source) eachUsed(disk int, parent *sums, visit func(first uint64, n int) error) error {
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
		var err error
		if first, err = nextData(first); err != nil || first >= total {
			return err
		}
		if err := visit(first, int(min(surveyBlocks, total-first))); err != nil {
			return err
		}
	}
	return nil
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
