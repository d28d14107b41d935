package archive

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/blockdiff"
)

// Source is a snapshot of a guest and the means to read it.
type Source struct {
	apiv1.Snapshot
	Read func(apiv1.SnapshotRead) ([]byte, error) // must be safe for concurrent use
}

// walk compares a disk of the snapshot, as the remote copy, with the checksums of the parent. It skips the ranges that
// are empty in both.
func (s Source) walk(disk int, parent *sums) blockdiff.Walk {
	inParent := func(first uint64) (start, end uint64, err error) {
		start = parent.nextData(first)
		return start, start, nil
	}
	inSnapshot := func(first uint64) (start, end uint64, err error) {
		answer, err := s.Read(apiv1.SnapshotRead{Disk: disk, First: first, NextData: true})
		start, end = sparse.Decode(answer, first)
		return start, end, err
	}
	return blockdiff.Walk{
		Size: s.Disks[disk].Size, StepBlocks: surveyBlocks, Ahead: requestsAhead,
		Search: []sparse.Source{inParent, inSnapshot},
		Local: func(first, count uint64) (func() ([]sum, error), error) {
			return func() ([]sum, error) { return parent.read(first, int(count)) }, nil
		},
		Remote: func(_ context.Context, first, count uint64) ([]sum, error) { return s.readSums(disk, first, count) },
	}
}

func (s Source) readSums(disk int, first, count uint64) ([]sum, error) {
	data, err := s.Read(apiv1.SnapshotRead{Disk: disk, First: first, Sums: count})
	if err != nil {
		return nil, err
	}
	return blockdiff.ParseSums(data, count)
}
