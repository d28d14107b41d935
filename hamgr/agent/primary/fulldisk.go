package primary

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/wait"
)

// QEMU pauses a guest whose image cannot grow, before the guest notices. Its backup has disks of its own, on which it can continue with its memory. In mode
// restart the guest would lose that. So it waits some time for room here, and is let run again as soon as there is some.

// errDisk ends a session. QEMU must not take a checkpoint of such a guest: it would end (migration/colo.c, system/runstate.c).
var errDisk = fmt.Errorf("%w: the storage of one of its disks on this host is full", protocol.ErrHung)

const (
	// diskEvery is how often it is looked for a full disk while no epoch ends: the first copy may take long.
	diskEvery = 500 * time.Millisecond
	// roomPatience is how long a guest in mode restart waits for room, before it is booted on its backup. Somebody who gets the alarm can make some in that time.
	roomPatience = 3 * time.Minute
	// roomSince is for how long a guest must have run until it counts as one that has room: each attempt lets it run for a moment.
	roomSince = 5 * time.Second
)

// noRoom is what people are told of a guest that waits.
const noRoom = "it is paused because the storage of one of its disks on this host is full; it resumes when you free some space"

// fullDisk follows a guest in mode restart whose disk is full.
type fullDisk struct{ first, last time.Time }

// waits says whether the guest waits for room, and whether it has done so for too long.
func (f *fullDisk) waits(now time.Time, full bool) (waits, tooLong bool) {
	if full {
		if f.last = now; f.first.IsZero() {
			f.first = now
		}
	} else if now.Sub(f.last) > roomSince {
		*f = fullDisk{}
	}
	return !f.first.IsZero(), full && now.Sub(f.first) > roomPatience
}

// endWithDisk ends a session when the guest's disk is full, and in mode restart when it stays full.
func (s *stream) endWithDisk() {
	defer s.degraded.diskFull.Store(false)
	for f := (fullDisk{}); wait.Sleep(s.ctx, diskEvery) == nil; {
		full := domain.PauseReason(s.initial.Domain) == domain.ByDisk
		waits, tooLong := f.waits(time.Now(), full)
		if tooLong || full && s.initial.Mode != core.ModeRestart {
			s.end(errDisk)
			return
		}
		if s.degraded.diskFull.Store(waits); full {
			_ = s.node.Libvirt.Resume(s.ctx, s.initial.Domain) // it is paused again if there is no room yet
		}
	}
}
