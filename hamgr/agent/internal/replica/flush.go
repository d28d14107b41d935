package replica

import (
	"errors"
	"time"

	"github.com/hamgr/hamgr/storage"
)

const (
	// flushEvery bounds the age of the writes that a replica can lose in a power cut.
	flushEvery = 30 * time.Second
	// flushAfter is the amount of data that causes an earlier flush, so that the one in a failover stays short. The
	// kernel starts to write each commit back immediately, but the device and the journal may keep it in their caches.
	flushAfter = 32 << 20
	// checkEvery is how often a replica is checked for write-back errors and deleted files, apart from the check at
	// each commit.
	checkEvery = time.Second
)

// flushDisks flushes the replica regularly while its stream lasts, and ends the stream when the replica fails.
func (r *replica) flushDisks() {
	for due, tick := time.Now(), time.Tick(checkEvery); ; {
		select {
		case <-r.stream.Done():
			return
		case <-r.disks.Failed():
			r.announceFailure()
			r.disconnect()
			return
		case <-tick:
			needed := time.Now().After(due) || r.disks.Unflushed() >= flushAfter
			if r.disks.Check() == nil && needed && r.flushOnce() {
				due = time.Now().Add(flushEvery)
			}
		}
	}
}

// flushOnce returns false if there was nothing to flush yet.
func (r *replica) flushOnce() bool {
	done, err := r.disks.Flush()
	if err != nil && !errors.Is(err, storage.ErrBroken) {
		r.log.Warn("failed to record a flush; after a power cut the replica would count as older than it is",
			"err", err)
	}
	if done {
		r.host.work.Go(r.removeOlderDisks)
	}
	return done || err != nil
}
