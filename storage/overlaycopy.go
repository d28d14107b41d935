package storage

import (
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
)

// copyTo copies up to mergeStepSize clusters of an overlay, starting at cluster first, to another file of the same
// disk. Adjacent discarded clusters count as one. It returns the cluster to continue with and the number that it
// copied, even after an error.
func (f *diskFile) copyTo(to *diskFile, size, first uint64) (next uint64, copied int, err error) {
	const allSectors = 1<<(cluster/sector) - 1
	end := min(first+atOnce, divideUp(size, cluster))
	entries, buf := make([]byte, (end-first)*tableEntry), make([]byte, cluster)
	if _, err := f.ReadAt(entries, int64(f.overlay.l2*cluster+first*tableEntry)); err != nil {
		return first, 0, err
	}

	covered := func(i uint64) uint64 { return be.Uint64(entries[(i-first)*tableEntry+8:]) }
	for next = first; next < end && copied < mergeStepSize; next++ {
		if covered(next) == 0 {
			continue
		}
		from, holeEnd := next, min(end, sparse.InFile(f.File, uint64(f.place(0)), cluster, next))
		for next < holeEnd && covered(next) == allSectors {
			next++
		}

		start := from * cluster
		if data := buf[:min(cluster, size-start)]; next > from {
			err = to.write(wire.DiskWrite{Offset: start, Length: next*cluster - start})
			next--
		} else {
			err = f.copyCluster(to, start, data, covered(from))
		}
		if err != nil {
			return from, copied, err
		}
		copied++
	}
	return next, copied, nil
}

// copyCluster copies the sectors of a cluster whose bits are set in which. buf has the size of the cluster.
func (f *diskFile) copyCluster(to *diskFile, start uint64, buf []byte, which uint64) error {
	if _, err := f.ReadAt(buf, f.place(start)); err != nil {
		return err
	}
	return to.writeSectors(start, buf, which)
}

// writeSectors writes those sectors of a cluster whose bits are set in which.
func (f *diskFile) writeSectors(start uint64, data []byte, which uint64) error {
	count := uint64(len(data)) / sector
	for s := uint64(0); s < count; s++ {
		begin := s
		for s < count && which>>s&1 == 1 {
			s++
		}
		w := wire.DiskWrite{Offset: start + begin*sector, Length: (s - begin) * sector}
		if run := data[begin*sector : s*sector]; !wire.IsZero(run) {
			w.Data = run
		}
		if err := f.write(w); err != nil {
			return err
		}
	}
	return nil
}
