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

// A write counts as hung after hangTicks ticks. A hard disk that is merely slow, because guests' disks are being
// copied, can take ten seconds.
const (
	hangTick  = time.Second
	hangTicks = 30
	// After stallTicks, the node stops taking part in Raft, so that it can report the disk through another leader.
	stallTicks = 15
)

// watchedLog wraps raft-wal's log, and terminates the process when the log hangs. walfault.go handles errors.
//
// Raft writes to the log in its main loop, but sends heartbeats from other goroutines (hashicorp/raft, issue 503). If
// a write hangs on the leader, the other managers keep a leader that decides nothing. If it hangs on a follower, that
// host never learns that it should restore a guest. Once the process has exited, the others continue without it.
type watchedLog struct {
	*wal.WAL
	dir    string
	exit   func(reason string) // terminates the process
	writes wait.Watchdog
	hung   atomic.Uint64 // the number of the last write that has stalled

	writing sync.Mutex // one write at a time, so that a later one cannot hide a hung one from the watchdog
	faults  logFaults
	failed  chan struct{} // notified when a write fails or stalls
}

var errLogHangs = fmt.Errorf("the disk of the Raft log hangs: %w", os.ErrDeadlineExceeded)

// hangs reports whether the process is still waiting for a write that has stalled. A leader must not contact its
// followers then, so that they elect another one.
func (d *watchedLog) hangs() bool {
	begun, pending := d.writes.Calls()
	return pending > 0 && begun == d.hung.Load()
}

// watch terminates the process when a write hangs, unless it must stay. It returns when stop is closed.
func (d *watchedLog) watch(stop <-chan struct{}, tick <-chan time.Time, mustStay func() bool) {
	for d.writes.Hangs(stop, tick, hangTicks) {
		write, _ := d.writes.Calls()
		if mustStay() {
			d.hung.Store(write)
			continue
		}
		d.exit(fmt.Sprintf("the disk hangs: a write in %s has not returned for %v; hamgr exits, so that the other "+
			"hosts continue without this one; check the disk", d.dir, hangTicks*hangTick))
		return
	}
}

// watchStalls makes the log unusable for as long as a write stalls. It returns when stop is closed.
func (d *watchedLog) watchStalls(stop <-chan struct{}, tick <-chan time.Time) {
	for d.writes.Hangs(stop, tick, stallTicks) {
		write, _ := d.writes.Calls()
		d.hung.Store(write)
		wait.Notify(d.failed)
	}
}

func (c *Cluster) watchDisk() {
	c.store.wal.watch(c.down, time.Tick(hangTick), func() bool {
		stay := c.cfg.Indispensable != nil && c.cfg.Indispensable(c.State())
		if stay {
			go c.log.Error("the disk of the Raft log hangs; hamgr waits for it, " +
				"because it may have the last copy of a guest")
		}
		return stay
	})
}
