package blockjob

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// scan starts the job with the precaution that suits it. It waits for the scan only if that has to be watched.
func (j Job) scan(ctx context.Context, chain chain, start func() error) error {
	if j.Kind != FullCopy {
		return j.scanWatched(ctx, chain, start)
	}
	bottom := chain.bottom()
	if bottom.allocatedEverywhere() || bottom.covered {
		return start()
	}
	if bottom.Driver != "qcow2" {
		return j.scanWatched(ctx, chain, start)
	}

	err := j.cover(ctx, bottom)
	if _, refused := errors.AsType[*qmp.CommandError](err); refused {
		return j.scanWatched(ctx, chain, start)
	}
	if err != nil {
		return err
	}
	return start()
}

// scanWatched records the guest's writes during the scan.
func (j Job) scanWatched(ctx context.Context, chain chain, start func() error) error {
	watched, err := j.watched(chain)
	if err != nil {
		return err
	}
	blank := j.Kind == Merge && j.mayBeBlank(ctx, watched[1])

	name := mirror.BitmapOf(j.mark())
	remove := func(ctx context.Context) {
		for _, n := range watched { // A bitmap that remains costs only memory.
			_ = j.Monitor.Execute(ctx, "block-dirty-bitmap-remove", map[string]any{"node": n.Name, "name": name}, nil)
		}
	}
	remove(ctx)             // An earlier process may have left them.
	defer undo(ctx, remove) // The job does not use them.
	for _, n := range watched {
		err := j.Monitor.Execute(ctx, "block-dirty-bitmap-add", map[string]any{"node": n.Name, "name": name}, nil)
		if err != nil {
			return err
		}
	}

	if err := j.awaitScan(ctx, start); err != nil {
		return err
	}

	nodes, err := j.nodes(ctx)
	if err != nil {
		return err
	}
	written, found := nodes[watched[0].Name].bitmap(name)
	switch {
	case !found:
		return errors.New("the dirty bitmap of the block job was removed")
	case written.DirtyBytes == 0:
		return nil
	case j.Kind != Merge:
		return ErrMissedWrites
	case watched[1].Image.Size < watched[0].Image.Size:
		// The job has enlarged the backing image by now. It keeps the permission for that, which excludes an export.
		return ErrStartAgain
	}

	// By default, a bitmap has the granularity in which a job writes to that node. Without the bitmap, the repair
	// fails.
	copied, _ := nodes[watched[1].Name].bitmap(name)
	wroteData, err := j.repair(ctx, watched[0], watched[1], copied.Granularity)
	if wroteData && blank {
		return ErrStartAgain
	}
	return err
}

// watched returns the nodes that get a dirty bitmap. The first one receives the guest's writes. For a merge, the second
// one is the backing image, which receives the job's writes.
func (j Job) watched(chain chain) ([]*node, error) {
	if j.Kind != Merge {
		return chain[:1], nil
	}
	top := slices.IndexFunc(chain, func(n *node) bool { return n.Driver == "qcow2" }) // Filters may be above it.
	if top < 0 || top == len(chain)-1 {
		return nil, fmt.Errorf("block node %s is not an overlay", j.Node)
	}
	return chain[top : top+2], nil
}

func (j Job) mark() string { return "scan." + j.Node }

// awaitScan starts the job and waits until its scan has ended. Only then does a job know how much it has to copy.
//
// That holds only for a job in the background. QEMU 7.2 also counts the writes that wait for a job during its scan.
func (j Job) awaitScan(ctx context.Context, start func() error) error {
	if err := start(); err != nil {
		return err
	}
	return wait.Poll(ctx, pollInterval, func() (bool, error) {
		state, err := j.state(ctx)
		return state.Total > 0 || state.Ready, err
	})
}
