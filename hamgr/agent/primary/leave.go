package primary

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// If a guest in restart mode cannot be live-migrated (see move.go), it is shut down here and booted on its backup host.
// Replication continues during the shutdown, because the guest may still write and send a lot. Its last writes are
// committed after QEMU has exited.

const (
	// shutdownTimeout is how long the guest may take to shut down. After that, the move fails.
	shutdownTimeout = 3 * time.Minute
	// shutdownRetryInterval is how often the request is repeated, because a guest that is still booting ignores it.
	shutdownRetryInterval = 15 * time.Second
	// shutdownRequestValidity is how long after a request a shutdown is attributed to hamgr.
	shutdownRequestValidity = 2 * shutdownTimeout
)

var errLeft = errors.New("hamgr shut it down to move it")

// leave moves the guest, by live migration if possible, or reports to the cluster why the move failed.
func (s *writes) leave(m *move) {
	defer close(m.over)
	err := s.send(m)
	if err == nil || s.ctx.Err() != nil {
		return
	}
	if m.begun {
		ctx, cancel := context.WithTimeout(s.ctx, FreeTimeout)
		defer cancel()
		if err := Free(ctx, s.node.Libvirt, s.initial.Domain); err != nil {
			s.end(err) // stay retries.
			return
		}
	}
	if boots, ok := errors.AsType[needsRebootError](err); ok {
		s.log.Info("shutting the guest down to boot it on its backup host", "why", boots.why)
		m.boots.Store(&boots.why)
		if err = s.shutDown(); err != nil {
			err = fmt.Errorf("%w; live migration is not possible: %s", err, boots.why)
		}
	}
	if err != nil && s.ctx.Err() == nil {
		s.report.Tell(core.Command{
			Kind: core.MoveFailed, Domain: s.initial.Domain, Generation: s.initial.Generation, Cause: err.Error(),
		})
	}
}

// hasLeft returns the error that ends the session of a guest that was shut down for a move.
func (m *move) hasLeft() error {
	if m == nil || m.boots.Load() == nil {
		return errLeft
	}
	return errors.New(*m.boots.Load())
}

func (s *writes) shutDown() error {
	name := s.initial.Domain
	if s.qemu == nil {
		return errors.New("cannot find the guest's QEMU process")
	}
	ctx, cancel := context.WithTimeout(s.ctx, shutdownTimeout)
	defer cancel()
	for ctx.Err() == nil {
		s.fate.shutdownRequested()
		if err := s.node.Libvirt.Shutdown(ctx, name); err != nil && !s.left(s.qemu) {
			return fmt.Errorf("request a shutdown: %w", err)
		}
		if exitsWithin(ctx, s.qemu, shutdownRetryInterval) {
			return nil
		}
	}
	if err := s.node.Libvirt.StayOn(s.ctx, name); err != nil {
		s.log.Warn("the guest will stay off when it shuts down, even if its on_poweroff is restart", "err", err)
	}
	return fmt.Errorf("it did not shut down within %v, so it was not moved; "+
		"shut it down manually, or find out what delays it", shutdownTimeout)
}

// commitRest commits the writes that the guest made before it shut down.
func (s *writes) commitRest() {
	ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
	defer cancel()
	queue := s.disks.queue
	open := queue.open().epoch
	var err error
	if open > s.epoch { // The backup host may not have committed the previous epoch yet.
		_, err = s.ask(ctx)
	}
	if err == nil {
		s.checkpoint.Reset(open)
		s.epoch = open
		s.checkpoint.DiskWrites, err = s.disks.endEpoch()
	}
	if err == nil {
		err = queue.sent(open)
	}
	if err == nil {
		_, err = s.ask(ctx)
	}
	if err != nil {
		s.log.Warn("the guest was shut down to move, and its last writes may be missing on the new host; "+
			"they were never acknowledged to clients", "err", err)
	}
}
