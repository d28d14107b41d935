package cluster

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	wal "github.com/hashicorp/raft-wal"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	stallTick = 250 * time.Millisecond
	// After a write has taken slowTicks, the node borrows the leader's state, so that its guests keep their lease.
	slowTicks = 2
	// After stallTicks, it treats the disk as dead. A hard disk that is merely slow, because guests' disks are being
	// copied, can take ten seconds.
	stallTicks = 60
)

// watchedLog wraps raft-wal's log, and notices when a write stalls. walfault.go handles errors.
//
// Raft writes to the log in its main loop, but sends heartbeats from other goroutines (hashicorp/raft, issue 503). If
// a write hangs on the leader, the other managers keep a leader that decides nothing. If it hangs on a follower, that
// host never learns that it should restore a guest. The log is therefore unusable until the write returns.
//
// The write itself is never abandoned. Raft waits for its real result, and neither votes nor acknowledges an entry
// meanwhile, so the log never contains anything that Raft believes to have failed.
type watchedLog struct {
	*wal.WAL
	dir    string
	exit   func(reason string) // terminates the process
	writes wait.Watchdog
	slow   atomic.Uint64 // the number of the last write that was slow
	hung   atomic.Uint64 // the number of the last write that has stalled

	writing sync.Mutex // one write at a time, so that a later one cannot hide a hung one from the watchdog
	faults  logFaults
	failed  chan struct{} // notified when a write fails or is slow
}

var errLogHangs = fmt.Errorf("the disk of the Raft log hangs: %w", os.ErrDeadlineExceeded)

// hangs reports whether the process is still waiting for a write that has stalled. A leader must not contact its
// followers then, so that they elect another one.
func (d *watchedLog) hangs() bool { return d.waitsFor(&d.hung) }

func (d *watchedLog) waitsFor(write *atomic.Uint64) bool {
	begun, pending := d.writes.Calls()
	return pending > 0 && begun == write.Load()
}

// watchStalls marks the writes that are slow or have stalled, until stop is closed.
func (d *watchedLog) watchStalls(stop <-chan struct{}) {
	mark := func(last *atomic.Uint64, limit int) {
		for tick := time.Tick(stallTick); d.writes.Hangs(stop, tick, limit); {
			write, _ := d.writes.Calls()
			last.Store(write)
			wait.Notify(d.failed)
		}
	}

	var wg sync.WaitGroup
	wg.Go(func() { mark(&d.slow, slowTicks) })
	wg.Go(func() { mark(&d.hung, stallTicks) })
	wg.Wait()
}
