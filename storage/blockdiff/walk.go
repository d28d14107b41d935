// Package blockdiff finds the blocks in which two copies of a disk differ, for backups, verifications and resyncs. A block
// has wire.SumBlock bytes, but the last one of a disk may be shorter.
package blockdiff

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
)

// Walk compares a local copy with a remote one in steps of consecutive blocks. Both copies are read at the same time.
type Walk struct {
	Size       uint64 // of the disk, in bytes
	StepBlocks uint64 // the most blocks in one step
	Ahead      int    // the most steps in flight

	// Search finds the blocks that may differ, such as the used blocks of each copy. Every step begins at one of them, and
	// the blocks between two steps cost nothing. List remote sources last, because they are then asked less often.
	Search []sparse.Source
	// Local starts to compute count checksums. After an error, Run returns without calling the remaining wait functions.
	Local func(first, count uint64) (wait func() ([]wire.Sum, error), err error)
	// Remote returns count checksums. Only this function is called concurrently. It is nil if the other host compares.
	Remote  func(ctx context.Context, first, count uint64) ([]wire.Sum, error)
	Yielder *inflight.Yielder // may be nil
}

// Step has the checksums of the blocks from First on.
type Step struct {
	First         uint64
	Local, Remote []wire.Sum
}

// Differing returns the numbers of the blocks that differ.
func (s Step) Differing() (blocks []uint64) {
	for i, sum := range s.Remote {
		if sum != s.Local[i] {
			blocks = append(blocks, s.First+uint64(i))
		}
	}
	return blocks
}

// Run passes the steps to visit in ascending order. The first error cancels the calls of Remote, and Run waits for them.
func (w Walk) Run(ctx context.Context, visit func(Step) error) error {
	steps := inflight.Pipeline{MaxDepth: w.Ahead}
	defer steps.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	search, total := sparse.Any(w.Search...), (w.Size+wire.SumBlock-1)/wire.SumBlock
	for from := uint64(0); from < total; {
		first, err := search(from)
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		if first >= total {
			break
		}
		if err := w.Yielder.Yield(ctx, steps.Wait); err != nil {
			return err
		}

		s, count := Step{First: first}, min(w.StepBlocks, total-first)
		var local func() ([]wire.Sum, error)
		var remoteErr error
		ask := func() error {
			if w.Remote != nil {
				s.Remote, remoteErr = w.Remote(ctx, first, count)
			}
			return nil
		}
		finish := func() (err error) {
			s.Local, err = local()
			if err = cmp.Or(err, remoteErr); err == nil {
				err = visit(s)
			}
			if err != nil {
				cancel() // The pipeline waits for the later steps before it returns the error.
			}
			return err
		}
		if err := steps.Go(ask, finish); err != nil {
			return err
		}
		if local, err = w.Local(first, count); err != nil { // Only a later call of the pipeline runs finish.
			return err
		}
		from = first + count
	}
	return steps.Wait()
}

// ParseSums splits data into count checksums.
func ParseSums(data []byte, count uint64) ([]wire.Sum, error) {
	const size = len(wire.Sum{})
	if uint64(len(data)) != count*uint64(size) {
		return nil, fmt.Errorf("received %d bytes for %d checksums", len(data), count)
	}
	sums := make([]wire.Sum, count)
	for i := range sums {
		sums[i] = wire.Sum(data[i*size:])
	}
	return sums, nil
}
