package primary

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
	"golang.org/x/sys/unix"
)

// writebackEvery is the least time between two looks whether a disk was written to.
const writebackEvery = 5 * time.Millisecond

// writeback has the kernel write out the cache of a guest's images while the guest runs. QEMU flushes its disks each time that it stops a guest
// (bdrv_flush_all), and the guest waits for what the cache still has then. nil does nothing.
type writeback struct {
	wrote []atomic.Bool // by disk
	any   chan struct{} // gets one entry when a disk was written to
}

func newWriteback(disks int) *writeback {
	return &writeback{wrote: make([]atomic.Bool, disks), any: make(chan struct{}, 1)}
}

// put is told of each write to a disk, once it is done.
func (w *writeback) put(disk int) {
	if w != nil && !w.wrote[disk].Swap(true) {
		wait.Notify(w.any)
	}
}

// run returns when ctx is over. Nobody may wait for that: a disk that hangs holds it, and the guest is to be taken over then.
func (w *writeback) run(ctx context.Context, disks []domainimage.Disk, start func(*os.File)) {
	files := make([]*os.File, len(disks))
	for i, d := range disks {
		if filepath.IsAbs(d.Image.Path) {
			files[i], _ = os.Open(d.Image.Path) // else the guest waits longer
		}
	}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-w.any:
			for i, f := range files {
				if w.wrote[i].Swap(false) && f != nil {
					start(f)
				}
			}
			_ = wait.Sleep(ctx, writebackEvery)
		}
	}
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}

// startWriteback does not wait until all is written. Without a cache (cache='none') it finds nothing to do. An error means that QEMU has more to flush.
func startWriteback(f *os.File) {
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}
