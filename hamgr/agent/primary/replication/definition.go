package replication

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// definitionInterval is the interval at which the guest's live definition is checked for changes.
	definitionInterval = 5 * time.Second
	// editInterval is the same for the definition of its next start.
	editInterval = 200 * time.Millisecond
	// changeTimeout limits the wait for the backup host's answer.
	changeTimeout = 20 * time.Second
)

// definitionWatcher sends changes of the guest's definitions to the backup host: live ones, such as an ejected CD, and
// those for the next start. It also sends the firmware state. It polls, because libvirt has events for only some
// of these changes.
type definitionWatcher struct {
	link     *link
	changes  *Changes
	problem  *cause
	firmware firmwareFiles

	sent     apiv1.GuestChange
	recorded string                    // the NextXML that was last passed to definition.RecordReplicated
	modified atomic.Pointer[time.Time] // virt.DefinitionModified, from just before sent was read
}

// newDefinitionWatcher reads the definitions that the session starts with.
func newDefinitionWatcher(l *link, changes *Changes, problem *cause, hasDisks bool) (*definitionWatcher, error) {
	w := &definitionWatcher{link: l, changes: changes, problem: problem}
	if hasDisks && l.policy.Mode != core.ModeRestart {
		w.firmware = firmwareFilesOf(l.info, l.log)
	}
	w.modified.Store(new(virt.DefinitionModified(l.info.Name)))
	next, err := l.node.Libvirt.PersistentDefinition(l.ctx, l.info.Name)
	if err != nil {
		return nil, err
	}
	w.sent = apiv1.GuestChange{Generation: l.policy.Generation, XML: l.info.XML, NextXML: next}
	w.sent.Firmware = string(w.firmware.read())
	return w, nil
}

func (w *definitionWatcher) run() {
	l := w.link
	for {
		w.awaitChange()
		if l.ctx.Err() != nil {
			return
		}
		if err := w.changes.serve(w.update); err != nil && wait.Sleep(l.ctx, time.Second) == nil {
			l.log.Info("could not send the guest's changes to the backup host; retrying", "err", err)
		}
	}
}

// awaitChange returns when there is something to send, or when the live definition is due to be checked.
func (w *definitionWatcher) awaitChange() {
	idle, stop := wait.WithEvents(w.link.ctx, w.changes.wake)
	defer stop()
	idle, cancel := context.WithTimeout(idle, definitionInterval)
	defer cancel()
	for !w.changes.pending() && !w.edited() && !w.firmware.changed() && wait.Tick(idle, editInterval) == nil {
	}
}

// edited reports whether the backup host may lack an edit of the definition for the next start.
func (w *definitionWatcher) edited() bool {
	return !virt.DefinitionModified(w.link.info.Name).Equal(*w.modified.Load())
}

// missing waits until the backup host has the last edit, for as long as a paused guest can afford that. It describes
// the changes that a move loses, or returns "" if there are none.
func (w *definitionWatcher) missing(limit time.Duration) string {
	if !wait.Within(w.link.ctx, limit, virt.PollInterval, func() bool { return !w.edited() && !w.changes.pending() }) {
		return "its last changes with virsh may not have reached " + w.link.policy.Backup
	}
	return w.problem.get()
}

func (w *definitionWatcher) update() error {
	l, change := w.link, w.sent
	ctx, cancel := context.WithTimeout(l.ctx, changeTimeout)
	defer cancel()
	modified, firmware := virt.DefinitionModified(l.info.Name), w.firmware.read()
	inspect := l.node.Libvirt.InspectCached
	if w.changes.pending() { // A move does not rely on libvirt's status file.
		inspect = l.node.Libvirt.Inspect
	}
	now, err := inspect(ctx, l.info.Name)
	if err != nil {
		return err
	}
	if now.PID == l.info.PID {
		change.XML, change.Firmware = now.XML, string(firmware)
		l.changed.Store(now.Domain)
	}
	if modified.IsZero() || !modified.Equal(*w.modified.Load()) {
		if change.NextXML, err = l.node.Libvirt.PersistentDefinition(ctx, l.info.Name); err != nil {
			return err
		}
	}
	if change != w.sent || w.problem.get() != "" { // The user may have fixed the problem on the backup host.
		lacks, err := l.backupHost().Follow(ctx, l.info.Name, change)
		if err != nil {
			return err
		}
		w.problem.set(outdated(l.policy.Backup, lacks))
	}

	w.sent = change
	w.modified.Store(&modified)
	if change.NextXML != w.recorded && w.problem.get() == "" {
		definition.RecordReplicated(l.node.Libvirt, l.info.UUID, change.NextXML)
		w.recorded = change.NextXML
	}
	return nil
}

// outdated describes the changes that the backup host could not apply. It returns "" if there are none.
func outdated(backup string, what []string) string {
	if len(what) == 0 {
		return ""
	}
	return fmt.Sprintf("the replica on %s lacks changes to %s", backup, strings.Join(what, ", "))
}
