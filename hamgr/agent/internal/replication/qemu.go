package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/migration"
)

// RecoverTimeout limits one attempt to take a QEMU out of a session that has ended.
const RecoverTimeout = 10 * time.Second

// QEMU remembers the guest's process between sessions, and whether the last session could be ended in it.
type QEMU struct {
	libvirt *virt.Host
	domain  string
	log     *slog.Logger
	process *detector.Process // of the latest session; nil if it is unknown
	stuck   bool              // QEMU may still be in a session or a migration, with its guest paused
}

// NewQEMU returns the QEMU of a guest. adopted means that an earlier process may have left it in a session.
func NewQEMU(libvirt *virt.Host, guest string, log *slog.Logger, adopted bool) *QEMU {
	return &QEMU{libvirt: libvirt, domain: guest, log: log, stuck: adopted}
}

// Process returns the process of the latest session, or nil.
func (q *QEMU) Process() *detector.Process { return q.process }

// watch starts watching a process. pid is 0 if it is unknown.
func (q *QEMU) watch(pid int) (err error) {
	q.Close()
	if pid != 0 {
		q.process, err = detector.WatchProcess(pid)
	}
	return err
}

// Close stops watching the process.
func (q *QEMU) Close() {
	if q.process != nil {
		q.process.Close()
	}
	q.process = nil
}

// Recover takes QEMU out of a session that it could not leave, so that its guest does not stay paused (invariant I6).
// It retries until ctx ends. If once is set, it retries only for a guest that sleeps.
func (q *QEMU) Recover(ctx context.Context, once bool) {
	for {
		pause := node.Pause
		err := q.recoverOnce(ctx)
		if errors.Is(err, errCannotDisarm) {
			pause = sleepInterval
		} else if err == nil || once {
			return
		}
		if wait.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// recoverOnce returns nil if nothing is left to do.
func (q *QEMU) recoverOnce(ctx context.Context) error {
	if !q.stuck {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, RecoverTimeout)
	defer cancel()
	err := RecoverGuest(ctx, q.libvirt, q.domain)
	switch {
	case errors.Is(err, errCannotDisarm):
		return err
	case err != nil && q.process != nil && !q.process.HasEnded():
		q.log.Warn("QEMU has still not left its replication session", "err", err)
		return err
	}
	q.stuck = false
	return nil
}

// RecoverGuest ends any session or migration in a guest's QEMU. The guest runs on, unless its user has suspended it.
func RecoverGuest(ctx context.Context, host *virt.Host, name string) error {
	suspended, _ := host.IsPaused(ctx, name)
	suspended = suspended && virt.PauseReason(name) != virt.PausedBySleep

	if err := recoverSource(ctx, host.Monitor(name)); err != nil {
		return fmt.Errorf("stop the checkpoints: %w", err)
	}
	if err := migration.Recover(ctx, host.Monitor(name)); err != nil {
		return fmt.Errorf("cancel the migration: %w", err)
	}
	if suspended { // This comes first, because a retry would see a running guest.
		if err := host.Suspend(ctx, name); err != nil {
			return err
		}
	}
	return host.RestorePanicAction(ctx, name)
}
