package replication

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// QEMU pauses a guest whose disk image cannot grow, before the guest sees an error. The backup host has its own disks,
// so the guest can fail over and continue there. In restart mode, a failover would lose the guest's memory, so the
// guest first waits on this host, and resumes as soon as there is free space.

// errDisk ends a session. QEMU would abort if it took a checkpoint of such a guest (migration/colo.c,
// system/runstate.c).
var errDisk = fmt.Errorf("%w: the storage of one of its disks on this host is full", protocol.ErrHung)

const (
	// diskCheckInterval is how often the guest's state is checked. A check at the end of each epoch is not enough,
	// because the initial sync can take a long time.
	diskCheckInterval = 500 * time.Millisecond
	// diskFullTimeout is how long a guest in restart mode waits for free space before it is booted on its backup host.
	// It gives the operator time to react to the alarm.
	diskFullTimeout = 3 * time.Minute
	// diskFullClearedAfter is how long a guest must run before the problem counts as solved. Each attempt to resume
	// lets the guest run briefly, even if the disk is still full.
	diskFullClearedAfter = 5 * time.Second
)

// diskFullCause is the text for the status and the alarm.
const diskFullCause = "it is paused because the storage of one of its disks on this host is full; " +
	"it resumes when you free some space"

// fullDisk records when a guest's disk was first and last seen full.
type fullDisk struct{ first, last time.Time }

// waits records an observation. It reports whether the guest is waiting for free space, and whether it has waited for
// too long.
func (f *fullDisk) waits(now time.Time, full bool) (waits, tooLong bool) {
	if full {
		f.last = now
		if f.first.IsZero() {
			f.first = now
		}
	} else if now.Sub(f.last) > diskFullClearedAfter {
		*f = fullDisk{}
	}
	return !f.first.IsZero(), full && now.Sub(f.first) > diskFullTimeout
}

// watchFullDisk ends the session when the guest's disk is full. In restart mode, it does so only if the disk stays full.
func watchFullDisk(l *link, waiting *atomic.Bool) {
	for f := (fullDisk{}); wait.Sleep(l.ctx, diskCheckInterval) == nil; {
		full := virt.PauseReason(l.policy.Domain) == virt.PausedByDiskError
		waits, tooLong := f.waits(time.Now(), full)
		if tooLong || full && l.policy.Mode != core.ModeRestart {
			l.abort(errDisk)
			return
		}
		waiting.Store(waits)
		if full {
			_ = l.node.Libvirt.Resume(l.ctx, l.policy.Domain) // QEMU pauses it again if the disk is still full.
		}
	}
}
