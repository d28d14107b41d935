package diskmirror

import "time"

// A guest has to wait if it writes faster than the link can carry, or than the backup host can commit. This file keeps
// those waits short.

const (
	minQueued     = 2 << 20
	initialQueued = 4 << 20
	maxQueued     = 16 << 20
	// drainTarget is how long the link should need for a full queue. Every commit waits for that long.
	drainTarget = 250 * time.Millisecond
	// maxBlocked is how long a write may wait. It exceeds pacing.MaxDelay, because writes continue without the
	// managers.
	maxBlocked = 4 * time.Second
	// widening is the factor by which queue.widen enlarges the window.
	widening = 4
	// copyGranule is the usual minimum size of the writes with which QEMU copies a disk.
	copyGranule = 64 << 10
)

// window is the capacity of the queue in bytes, between minQueued and maxQueued. It follows the speed of the link.
type window int

// part returns how many bytes are sent at once. Writes that wait for space continue after each part.
func (w window) part() int { return int(w) / 8 }

// adjust records that sending some of the queued bytes has taken a certain time. A queue that is mostly empty says
// nothing about the link, because the socket's buffer absorbs it.
func (w *window) adjust(queued, sent int, took time.Duration) {
	switch {
	case queued < int(*w)/2 || sent == 0:
	case took.Seconds()*float64(*w)/float64(sent) > drainTarget.Seconds():
		*w = max(*w/2, minQueued)
	default:
		*w = min(*w+window(sent/4), maxQueued)
	}
}

const (
	minEpochBytes     = 4 << 20
	initialEpochBytes = 16 << 20
	maxEpochBytes     = 64 << 20
	// commitTarget is how long the backup host should need to commit the writes of a full epoch.
	commitTarget = 500 * time.Millisecond
	// maxUncommitted is well below the 256 MiB that a backup host keeps in memory, because writes do not wait while an
	// epoch ends.
	maxUncommitted = 160 << 20
)

// epochSize is how many bytes a guest may write before its epoch ends early, between minEpochBytes and maxEpochBytes.
// It follows the speed of the backup host's disk.
type epochSize int

// adjust records that the commit of so many bytes has taken a certain time.
func (s *epochSize) adjust(bytes int, took time.Duration) {
	switch {
	case bytes < minEpochBytes:
	case took > commitTarget:
		*s = max(min(*s, epochSize(float64(bytes)*commitTarget.Seconds()/took.Seconds())), minEpochBytes)
	case bytes >= int(*s) && took < commitTarget/2:
		*s = min(*s+*s/2, maxEpochBytes)
	}
}
