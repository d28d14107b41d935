package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
)

// Park pauses jobs that are in sync, so that they do not end by themselves if their server dies.
//
// A write that began while a job was starting is not mirrored, and can mark its block in the job's bitmap even after
// the job has reported that it is in sync. QEMU does not mirror small writes to a marked block, and a paused job would
// never clear the mark. So Park lets the jobs run until their bitmaps are empty. It waits for the guest's writes, like
// Drain.
//
// Checkpoints depend on Park too: QEMU 10.0.13 can abort if a guest is stopped while a job runs in an I/O thread.
func Park(ctx context.Context, c *qmp.Client) error {
	for {
		if err := tryAll(ctx, c, "job-pause"); err != nil {
			return err
		}
		if err := Drain(ctx, c); err != nil {
			return err
		}
		if done, err := caughtUp(ctx, c); err != nil || done {
			return err
		}
		if err := tryAll(ctx, c, "job-resume"); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, pollEvery); err != nil {
			return fmt.Errorf("QEMU's mirror jobs did not catch up: %w", err)
		}
	}
}

// caughtUp reports whether all jobs have empty bitmaps and are in sync. A job can pause after it has copied its last
// block, but before it has noticed that it is in sync.
func caughtUp(ctx context.Context, c *qmp.Client) (bool, error) {
	list, err := nodes(ctx, c)
	if err != nil {
		return false, err
	}
	progress, err := Query(ctx, c)
	return progress.Synced && !hasBitmap(list, bitmap.awaitsJob), err
}

// awaitsJob reports whether a job has blocks of the bitmap left to copy. A job's bitmap has no name.
func (b bitmap) awaitsJob() bool { return b.Name == "" && b.DirtyBytes > 0 }

func tryAll(ctx context.Context, c *qmp.Client, command string) error {
	list, err := query(ctx, c)
	for _, j := range list {
		err = errors.Join(err, j.try(ctx, c, command))
	}
	return err
}
