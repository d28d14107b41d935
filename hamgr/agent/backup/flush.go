package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// This file flushes a replica's disks in the background, and reports their failure to the managers. The cluster then
// gives the replica up (core.GoSolo), and the guest runs alone until it has a new one.

const (
	// flushEvery bounds the age of the writes that a replica can lose in a power cut.
	flushEvery = 30 * time.Second
	// checkEvery is how often a replica is checked for write-back errors, apart from the check at each commit.
	checkEvery = time.Second
	// reportHeadStart is how long the stream of a failed replica stays open, so that the managers hear the real cause
	// before the primary reports a closed connection.
	reportHeadStart = time.Second
	// reportTimeout limits the attempts to reach the managers. The primary gives the replica up in any case.
	reportTimeout = 5 * time.Minute
)

// flushDisks flushes the replica regularly while its stream lasts, and ends the stream when the replica fails.
func (s *standby) flushDisks() {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	var due time.Time
	for {
		select {
		case <-s.over:
			return
		case <-s.disks.Failed():
			s.announceFailure()
			s.conn.Close()
			return
		case <-ticker.C:
		}
		if s.disks.Check() == nil && time.Now().After(due) && s.flushOnce() {
			due = time.Now().Add(flushEvery)
		}
	}
}

// flushOnce returns false if there was nothing to flush yet.
func (s *standby) flushOnce() bool {
	done, err := s.disks.Flush()
	if err != nil && !errors.Is(err, storage.ErrBroken) {
		s.log.Warn("failed to record a flush; after a power cut the replica would count as older than it is",
			"err", err)
	}
	if done {
		s.set.work.Go(s.removeOlderDisks)
	}
	return done || err != nil
}

// sealDisks flushes a replica whose stream has ended, so that it stays crash-consistent across a reboot. An unfinished
// merge is left to the next session, because it can take long.
func (s *standby) sealDisks() {
	if merged, err := s.disks.Merged(); !merged || err != nil {
		return
	}
	if err := s.disks.Seal(); err != nil && !errors.Is(err, storage.ErrIncomplete) {
		s.log.Warn("the final flush of the replica failed", "err", err)
	}
}

// announceFailure reports a failed replica, and briefly waits until the managers have given it up.
func (s *standby) announceFailure() {
	if givenUp := s.startFailureReport(); givenUp != nil {
		select {
		case <-givenUp:
		case <-time.After(reportHeadStart):
		}
	}
}

// startFailureReport starts to tell the managers that the replica has failed, once. It returns nil if the replica has
// not failed, and otherwise a channel that is closed when the guest no longer depends on it.
func (s *standby) startFailureReport() <-chan struct{} {
	var failed *storage.FailedError
	if !errors.As(s.disks.Check(), &failed) {
		return nil
	}
	s.reported.Do(func() {
		s.givenUp = make(chan struct{})
		s.log.Error("the replica has failed", "dir", s.diskDir(), "err", failed.Cause)
		if failed.Unrecorded {
			if err := s.set.node.Disks().RememberFailure(s.hello.Session, failed.Cause); err != nil {
				s.log.Error("failed to record the replica's failure; delete its directory",
					"dir", s.diskDir(), "err", err)
			}
		}
		s.set.work.Go(func() { s.reportFailure(failureCause(s.set.node.Name, failed.Cause)) })
	})
	return s.givenUp
}

func failureCause(host string, err error) string {
	return fmt.Sprintf("the replica of its disks on %s has failed: %v", host, err)
}

// reportFailure has the guest continue without this replica, which raises an alarm and gets it a new one.
func (s *standby) reportFailure(cause string) {
	n, h := s.set.node, s.hello
	ctx, cancel := context.WithTimeout(s.ctx, reportTimeout)
	defer cancel()
	alarmed := s.tellCurrent(ctx, func(p core.Protection) (core.Command, bool) {
		c := core.Command{Kind: core.GoSolo, Backup: n.Name, Cause: cause}
		return c, p.Backup == n.Name && p.Generation == h.Generation
	})
	close(s.givenUp)

	// GoSolo records the replica as a stale one that can be booted. This host may not have seen that state yet.
	applied := func() bool { return !alarmed || n.Cluster.State().Protections[h.Domain].Generation != h.Generation }
	if wait.Until(ctx, node.Pause, applied) != nil {
		return
	}
	s.withdrawSpare(ctx, cause)
	if !alarmed { // the replica was given up for another reason first
		s.tellCurrent(ctx, func(core.Protection) (core.Command, bool) {
			return core.Command{Kind: core.Trouble, Cause: cause}, true
		})
	}
}

// tellCurrent proposes a command in the guest's current generation, as long as command asks for that. It reports
// whether the managers accepted it.
func (s *standby) tellCurrent(ctx context.Context, command func(core.Protection) (core.Command, bool)) bool {
	n := s.set.node
	for {
		p := n.Cluster.State().Protections[s.hello.Domain]
		c, wanted := command(p)
		if !wanted || p.UUID != s.hello.UUID {
			return false
		}
		c.Domain, c.Generation = p.Domain, p.Generation
		err := n.Tell(ctx, c)
		if !errors.Is(err, core.ErrStaleGeneration) || wait.Sleep(ctx, node.Pause) != nil {
			return err == nil
		}
	}
}
