package diskmirror

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

var errWritesBlocked = fmt.Errorf("%w: its disk writes were blocked for %v; "+
	"check the link to the backup host, and that host's disk", pacing.ErrTooSlow, maxBlocked)

// writeLimit ends the session before a write of the guest has been blocked for longer than maxBlocked.
//
// During the initial sync, a guest's write shares its socket with up to mirror.CopyBuffer bytes of the copy, and cannot
// be told apart from them. So the waits of that many preceding bytes count too. The zero value is ready to use.
type writeLimit struct {
	recent  []blockedWrite // oldest first
	bytes   int            // the total size of all writes so far
	blocked time.Duration  // the sum of recent
	last    time.Time      // when the newest of them ended
}

type blockedWrite struct {
	position int // writeLimit.bytes before the write
	waited   time.Duration
}

// put adds a write to the queue.
func (l *writeLimit) put(q *queue, w wire.DiskWrite) error {
	began := time.Now()
	// Waits that ended long ago cannot have delayed this write.
	for len(l.recent) > 0 && (l.bytes-l.recent[0].position > mirror.CopyBuffer || began.Sub(l.last) > drainTarget) {
		l.blocked, l.recent = l.blocked-l.recent[0].waited, l.recent[1:]
	}
	timer := time.AfterFunc(maxBlocked-l.blocked, func() { q.abort(errWritesBlocked) })
	err := q.put(w)
	timer.Stop()
	if waited := time.Since(began); waited > time.Millisecond && w.Length >= copyGranule && q.open().epoch == 1 {
		l.blocked, l.recent = l.blocked+waited, append(l.recent, blockedWrite{l.bytes, waited})
		l.last = time.Now()
	}
	l.bytes += int(w.Length)
	return err
}
