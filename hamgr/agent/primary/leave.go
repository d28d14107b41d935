package primary

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A guest in mode restart that cannot move with its memory (move.go) is shut down here and booted on its backup. While it shuts down it is served as
// before: it may have a lot to write, and to say. What it has written last is committed when its QEMU has ended.

const (
	// shutDownMost bounds the time that a guest takes to shut down. After that it stays.
	shutDownMost = 3 * time.Minute
	// pressEvery is how often it is asked: one that boots does not hear it.
	pressEvery = 15 * time.Second
	// leavesFor is for how long after it was asked the end of a guest is taken for hamgr's wish.
	leavesFor = 2 * shutDownMost
)

var errLeft = errors.New("hamgr shut it down to move it")

// leave has the guest move, or says why it does not.
func (s *writes) leave(m *move) {
	defer close(m.over)
	err := s.send(m)
	if err == nil || s.ctx.Err() != nil {
		return
	}
	if m.begun {
		ctx, cancel := context.WithTimeout(s.ctx, FreeTimeout)
		defer cancel()
		if still := Free(ctx, s.node.Libvirt, s.initial.Domain); still != nil {
			s.end(still) // stay tries it again
			return
		}
	}
	var boots bootsError
	if errors.As(err, &boots) {
		s.log.Info("shutting the guest down to boot it on its backup host", "why", boots.why)
		m.boots.Store(&boots.why)
		if err = s.shutDown(); err != nil {
			err = fmt.Errorf("%w; live migration is not possible: %s", err, boots.why)
		}
	}
	if err != nil && s.ctx.Err() == nil {
		s.report.Tell(core.Command{Kind: core.MoveFailed, Domain: s.initial.Domain, Generation: s.initial.Generation, Cause: err.Error()})
	}
}

// hasLeft is the end of a session whose guest was shut down.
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
	ctx, cancel := context.WithTimeout(s.ctx, shutDownMost)
	defer cancel()
	for ctx.Err() == nil {
		s.fate.shutdownRequested()
		if err := s.node.Libvirt.Shutdown(ctx, name); err != nil && !s.left(s.qemu) {
			return fmt.Errorf("request a shutdown: %w", err)
		}
		if exitsWithin(ctx, s.qemu, pressEvery) {
			return nil
		}
	}
	if err := s.node.Libvirt.StayOn(s.ctx, name); err != nil {
		s.log.Warn("the guest will stay off when it shuts down, even if its on_poweroff is restart", "err", err)
	}
	return fmt.Errorf("it did not shut down within %v, so it was not moved; shut it down manually, or find out what delays it", shutDownMost)
}

// commitRest has the backup commit what the guest had written when it was shut down.
func (s *writes) commitRest() {
	ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
	defer cancel()
	queue := s.disks.queue
	open := queue.open().epoch
	var err error
	if open > s.epoch { // it may not know of the last one yet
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
		s.log.Warn("the guest was shut down to move, and its last writes may be missing on the new host; they were never acknowledged to clients", "err", err)
	}
}
