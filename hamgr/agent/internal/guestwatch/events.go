package guestwatch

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

// History records the events since the guest's start that help to tell why it stopped.
type History struct {
	end     virt.End  // how the last run ended, according to libvirt's events
	reason  string    // libvirt's reason for a requested stop
	panic   time.Time // when the guest's kernel last panicked
	reset   time.Time // when the guest was last reset
	leaving time.Time // when hamgr last asked the guest to shut down for a move

	stopping bool // an operator's stop is pending, which takes precedence over a move
}

// EventLog holds a History, and is safe for concurrent use.
type EventLog struct {
	panics chan struct{} // notifies a waiting session that the guest's kernel has panicked

	mu      sync.Mutex // guards history
	history History
}

// NewEventLog returns an empty log.
func NewEventLog() *EventLog { return &EventLog{panics: make(chan struct{})} }

// Panics signals a kernel panic to a goroutine that is already waiting. Earlier panics are not queued.
func (l *EventLog) Panics() <-chan struct{} { return l.panics }

// Clear forgets all events, before hamgr starts the guest.
func (l *EventLog) Clear() { l.update(func(h *History) { *h = History{} }) }

// Restarted forgets how the last run ended, because the guest is running again.
func (l *EventLog) Restarted() { l.update(func(h *History) { h.end = virt.EndNone }) }

// Stopped records the reason that libvirt gives for a stopped guest.
func (l *EventLog) Stopped(reason string) { l.update(func(h *History) { h.reason = reason }) }

// History returns what has been recorded so far.
func (l *EventLog) History() History {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.history
}

func (l *EventLog) update(change func(*History)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.history)
}

// Record stores a libvirt event. It returns the event, with details from earlier events added.
func (l *EventLog) Record(e virt.Event) virt.Event {
	switch {
	case e.Kind == virt.EventPanicked:
		l.update(func(h *History) { h.panic = time.Now() })
		wait.Notify(l.panics)
	case e.Kind == virt.EventReset:
		l.update(func(h *History) {
			if h.panic.After(h.reset) {
				e.Detail = "the guest's kernel panicked, and the guest was reset"
			}
			h.reset = time.Now()
		})
	case e.End != virt.EndNone:
		l.update(func(h *History) { h.end, h.reason = e.End, string(e.Kind) })
	}
	return e
}

// ShutdownRequested records that hamgr has asked the guest to shut down for a move.
func (l *EventLog) ShutdownRequested() { l.update(func(h *History) { h.leaving = time.Now() }) }

// StopRequested records that an operator wants the guest off, which overrides an earlier ShutdownRequested.
func (l *EventLog) StopRequested() { l.update(func(h *History) { h.leaving = time.Time{} }) }

// Attribute turns Ended into Left if hamgr requested the shutdown.
func (h History) Attribute(g protocol.Guest) protocol.Guest {
	if g == protocol.Ended && !h.stopping && time.Since(h.leaving) < shutdownRequestValidity {
		return protocol.Left
	}
	return g
}

// ShutDownForMove reports whether the guest has shut down at hamgr's request. If there was such a request, it waits
// briefly for QEMU to exit.
func (l *EventLog) ShutDownForMove(ctx context.Context, qemu *detector.Process) bool {
	return l.History().Attribute(protocol.Ended) == protocol.Left && ExitsWithin(ctx, qemu, ExitTimeout)
}

// HowEnded converts libvirt's verdict, but trusts a successful exit status over it. QEMU may reset the monitor
// connection when it exits, and libvirt reports a crash if it has missed QEMU's last message.
func HowEnded(e virt.End, qemu *detector.Process) protocol.Guest {
	switch {
	case e == virt.EndByRequest, e == virt.EndCrash && qemu != nil && qemu.Orderly():
		return protocol.Ended
	case e == virt.EndPanic:
		return protocol.Panicked
	}
	return protocol.Crashed
}

// LastEnd returns how the last run ended. Without other evidence, it has crashed.
func (h History) LastEnd() virt.End {
	switch {
	case h.end != virt.EndNone && h.end != virt.EndCrash:
		return h.end
	case h.Panicked():
		return virt.EndPanic
	}
	return virt.EndCrash
}

// endCauses maps libvirt's reasons to messages for users.
var endCauses = map[string]string{
	string(virt.EventSaved):    "the guest was saved",
	string(virt.EventMigrated): "the guest was migrated to another host outside hamgr; protect it again there",
}

// Explain adds libvirt's reason to a ShutDown command. If the guest was migrated outside hamgr, it is not off, so the
// command becomes Unprotect.
func (h History) Explain(c core.Command) core.Command {
	if text := endCauses[h.reason]; c.Kind == core.ShutDown && text != "" {
		c.Cause = text
		if h.reason == string(virt.EventMigrated) {
			c.Kind = core.Unprotect
		}
	}
	return c
}

const (
	// ShutdownTimeout is how long a guest may take to shut down for a move.
	ShutdownTimeout = 3 * time.Minute
	// shutdownRequestValidity is how long after a request a shutdown is attributed to hamgr.
	shutdownRequestValidity = 2 * ShutdownTimeout
	// onCrashDelay is the longest time that libvirt takes to apply the guest's on_crash action.
	onCrashDelay = 500 * time.Millisecond
	// resumeAfterResetDelay is the longest time that libvirt takes to resume a guest that it has reset.
	resumeAfterResetDelay = 100 * time.Millisecond
	// DestroyDelay is the longest time that libvirt takes to terminate a guest that has panicked, or that QEMU refused
	// to resume after a reset.
	DestroyDelay = 3 * time.Second
)

// Panicked reports whether the guest's kernel has panicked. A reset clears that only after a delay, because the kernel
// may reset the guest while libvirt is terminating it.
func (h History) Panicked() bool {
	return !h.panic.IsZero() && (h.panic.After(h.reset) || time.Since(h.reset) < DestroyDelay)
}

// Rebooting reports whether libvirt may be about to restart the guest, after a panic or virsh reboot. QEMU refuses that
// during a checkpoint, and libvirt then terminates the guest.
func (h History) Rebooting() bool {
	return time.Since(h.panic) < onCrashDelay || time.Since(h.reset) < resumeAfterResetDelay
}

// PoweredOff reports whether the guest has ended its last run itself, as opposed to being destroyed or saved.
func (h History) PoweredOff() bool {
	return h.reason == string(virt.EventShutDown) || h.reason == "shut down"
}

// RebootFailed reports whether libvirt has terminated the guest because such a restart failed.
func (h History) RebootFailed() bool {
	return time.Since(h.reset) < DestroyDelay && h.PoweredOff()
}
