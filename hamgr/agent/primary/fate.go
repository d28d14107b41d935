package primary

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/wait"
)

// fate is what has happened to the guest since it was started here, as far as it tells how the guest's run ended.
type fate struct {
	end     domain.End // of the last run, by libvirt's events; EndNone: there was no such event
	reason  string     // of an end by request, in libvirt's words
	panic   time.Time  // when the guest's kernel last panicked
	reset   time.Time  // when the guest was last reset
	leaving time.Time  // when hamgr last asked it to shut down, to boot it elsewhere
}

// fateLog keeps the fate for several goroutines.
type fateLog struct {
	panics chan struct{} // to a session that waits on it: the guest's kernel has just panicked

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

// record notes an event of libvirt, and returns it with what the earlier ones add to it.
func (l *fateLog) record(e domain.Event) domain.Event {
	switch {
	case e.Kind == domain.Panicked:
		l.note(func(f *fate) { f.panic = time.Now() })
		wait.Notify(l.panics)
	case e.Kind == domain.Reset:
		l.note(func(f *fate) {
			if f.panic.After(f.reset) {
				e.Detail = "the guest's kernel panicked, and the guest was reset"
			}
			f.reset = time.Now()
		})
	case e.End != domain.EndNone:
		l.note(func(f *fate) { f.end, f.reason = e.End, string(e.Kind) })
	}
	return e
}

func (l *fateLog) shutdownRequested() { l.note(func(f *fate) { f.leaving = time.Now() }) }

// meant returns Left for a shutdown that hamgr requested.
func (f fate) meant(g protocol.Guest) protocol.Guest {
	if g == protocol.Ended && time.Since(f.leaving) < leavesFor {
		return protocol.Left
	}
	return g
}

// left reports whether the guest has shut down at hamgr's request. After such a request it waits a moment for QEMU to exit.
func (g *guest) left(qemu *detector.Process) bool {
	return g.fate.known().meant(protocol.Ended) == protocol.Left && exitsWithin(g.lifetime, qemu, exitTimeout)
}

// howEnded is libvirt's account of a run, unless QEMU's exit status knows better: libvirt calls an
// end a crash when it has missed QEMU's last message, as QEMU may reset the monitor when it exits.
func howEnded(e domain.End, qemu *detector.Process) protocol.Guest {
	switch {
	case e == domain.EndByRequest, e == domain.EndCrash && qemu != nil && qemu.Orderly():
		return protocol.Ended
	case e == domain.EndPanic:
		return protocol.Panicked
	}
	return protocol.Crashed
}

func (f fate) lastEnd() domain.End {
	switch {
	case f.end != domain.EndNone && f.end != domain.EndCrash:
		return f.end
	case f.panicked():
		return domain.EndPanic
	}
	return domain.EndCrash
}

// endings are in words for people, by libvirt's.
var endings = map[string]string{
	string(domain.SavedAway): "the guest was saved",
	string(domain.MovedAway): "the guest was migrated to another host outside hamgr; protect it again there",
}

// explain says how a guest ended, as far as libvirt has said so. One that libvirt has migrated is not off, and its protection ends.
func (f fate) explain(c core.Command) core.Command {
	if text := endings[f.reason]; c.Kind == core.ShutDown && text != "" {
		c.Cause = text
		if f.reason == string(domain.MovedAway) {
			c.Kind = core.Unprotect
		}
	}
	return c
}

const (
	// actsWithin is how soon libvirt does what on_crash says.
	actsWithin = 500 * time.Millisecond
	// letsRunWithin is how soon libvirt lets a guest run that it has reset.
	letsRunWithin = 100 * time.Millisecond
	// killsWithin is how soon it has ended a guest whose kernel has panicked, or that QEMU did not let run after a reset.
	killsWithin = 3 * time.Second
)

// panicked says that the guest's kernel gave up. It is forgotten when the guest boots again: not at once, as a kernel may reset the guest by
// itself while libvirt ends it.
func (f fate) panicked() bool {
	return !f.panic.IsZero() && (f.panic.After(f.reset) || time.Since(f.reset) < killsWithin)
}

// reboots says that libvirt may be about to let the guest boot again, after a panic or virsh reboot. QEMU refuses that in the middle of a
// checkpoint, and libvirt then ends the guest. wasRebooting says that this has happened.
func (f fate) reboots() bool {
	return time.Since(f.panic) < actsWithin || time.Since(f.reset) < letsRunWithin
}

func (f fate) wasRebooting() bool {
	return time.Since(f.reset) < killsWithin && (f.reason == string(domain.ShutDown) || f.reason == "shut down")
}

// exitsWithin waits for a process's end. libvirt takes its time over a QEMU that is gone.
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
