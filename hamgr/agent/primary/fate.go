package primary

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// When a guest stops, hamgr must tell a crash, which causes a failover, from a shutdown or a kernel panic, which do
// not. This file collects the evidence from libvirt's events and QEMU's exit status.

// fate records the events since the guest's start that help to tell why it stopped.
type fate struct {
	end     virt.End  // how the last run ended, according to libvirt's events
	reason  string    // libvirt's reason for a requested stop
	panic   time.Time // when the guest's kernel last panicked
	reset   time.Time // when the guest was last reset
	leaving time.Time // when hamgr last asked the guest to shut down for a move
}

// fateLog holds a fate, and is safe for concurrent use.
type fateLog struct {
	panics chan struct{} // notifies a waiting session that the guest's kernel has panicked

	mu   sync.Mutex // guards fate
	fate fate
}

func (l *fateLog) known() fate {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fate
}

func (l *fateLog) note(change func(*fate)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.fate)
}

// record stores a libvirt event. It returns the event, with details from earlier events added.
func (l *fateLog) record(e virt.Event) virt.Event {
	switch {
	case e.Kind == virt.EventPanicked:
		l.note(func(f *fate) { f.panic = time.Now() })
		wait.Notify(l.panics)
	case e.Kind == virt.EventReset:
		l.note(func(f *fate) {
			if f.panic.After(f.reset) {
				e.Detail = "the guest's kernel panicked, and the guest was reset"
			}
			f.reset = time.Now()
		})
	case e.End != virt.EndNone:
		l.note(func(f *fate) { f.end, f.reason = e.End, string(e.Kind) })
	}
	return e
}

func (l *fateLog) shutdownRequested() { l.note(func(f *fate) { f.leaving = time.Now() }) }

// meant turns Ended into Left if hamgr requested the shutdown.
func (f fate) meant(g protocol.Guest) protocol.Guest {
	if g == protocol.Ended && time.Since(f.leaving) < shutdownRequestValidity {
		return protocol.Left
	}
	return g
}

// left reports whether the guest has shut down at hamgr's request. If there was such a request, it waits briefly for
// QEMU to exit.
func (g *guest) left(qemu *detector.Process) bool {
	return g.fate.known().meant(protocol.Ended) == protocol.Left && exitsWithin(g.lifetime, qemu, exitTimeout)
}

// howEnded converts libvirt's verdict, but trusts a successful exit status over it. QEMU may reset the monitor
// connection when it exits, and libvirt reports a crash if it has missed QEMU's last message.
func howEnded(e virt.End, qemu *detector.Process) protocol.Guest {
	switch {
	case e == virt.EndByRequest, e == virt.EndCrash && qemu != nil && qemu.Orderly():
		return protocol.Ended
	case e == virt.EndPanic:
		return protocol.Panicked
	}
	return protocol.Crashed
}

func (f fate) lastEnd() virt.End {
	switch {
	case f.end != virt.EndNone && f.end != virt.EndCrash:
		return f.end
	case f.panicked():
		return virt.EndPanic
	}
	return virt.EndCrash
}

// endCauses maps libvirt's reasons to messages for users.
var endCauses = map[string]string{
	string(virt.EventSaved):    "the guest was saved",
	string(virt.EventMigrated): "the guest was migrated to another host outside hamgr; protect it again there",
}

// explain adds libvirt's reason to a ShutDown command. If the guest was migrated outside hamgr, it is not off, so the
// command becomes Unprotect.
func (f fate) explain(c core.Command) core.Command {
	if text := endCauses[f.reason]; c.Kind == core.ShutDown && text != "" {
		c.Cause = text
		if f.reason == string(virt.EventMigrated) {
			c.Kind = core.Unprotect
		}
	}
	return c
}

const (
	// onCrashDelay is the longest time that libvirt takes to apply the guest's on_crash action.
	onCrashDelay = 500 * time.Millisecond
	// resumeAfterResetDelay is the longest time that libvirt takes to resume a guest that it has reset.
	resumeAfterResetDelay = 100 * time.Millisecond
	// destroyDelay is the longest time that libvirt takes to terminate a guest that has panicked, or that QEMU refused
	// to resume after a reset.
	destroyDelay = 3 * time.Second
)

// panicked reports whether the guest's kernel has panicked. A reset clears that only after a delay, because the kernel
// may reset the guest while libvirt is terminating it.
func (f fate) panicked() bool {
	return !f.panic.IsZero() && (f.panic.After(f.reset) || time.Since(f.reset) < destroyDelay)
}

// reboots reports whether libvirt may be about to restart the guest, after a panic or virsh reboot. QEMU refuses that
// during a checkpoint, and libvirt then terminates the guest.
func (f fate) reboots() bool {
	return time.Since(f.panic) < onCrashDelay || time.Since(f.reset) < resumeAfterResetDelay
}

// wasRebooting reports whether libvirt has terminated the guest because such a restart failed.
func (f fate) wasRebooting() bool {
	return time.Since(f.reset) < destroyDelay && (f.reason == string(virt.EventShutDown) || f.reason == "shut down")
}

// exitsWithin reports whether QEMU exits within the limit. This is faster than waiting for libvirt to notice.
func exitsWithin(ctx context.Context, qemu *detector.Process, limit time.Duration) bool {
	if qemu == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-qemu.Ended():
		return true
	case <-ctx.Done():
		return false
	}
}
