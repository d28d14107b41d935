package sim

import (
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// writes is a stream of disk writes, like primary.writes. It does not pause the guest.
type writes struct {
	*session
	leaving bool
	attempt *attempt // nil while no move is requested
}

var errLeft = errors.New("the guest was shut down to be booted on its backup")

// Run ends the epoch of a guest that shuts down with its QEMU.
func (s *writes) Run() error {
	if !s.leaving {
		return s.session.Run()
	}
	if _, err := s.during(s.j.a.p.w.between(50*time.Millisecond, 500*time.Millisecond), nil); err != nil {
		return err
	}
	s.take(s.ckpt.epoch + 1)
	s.j.a.p.disks[s.j.vm].left = true
	s.c.die()
	return errLeft
}

// Capture collects the latest writes without pausing the guest.
func (s *writes) Capture(e *protocol.Epoch, stopped func() error) error {
	ready := s.isReadyToLeave(s.mayMove(e.Order.Moving))
	if ready && s.j.a.p.w.schedule.VMs[s.j.vm].Migration > 0 { // The switchover of a live migration pauses the guest.
		return s.session.Capture(e, stopped)
	}
	s.leaving, e.Order.Moving = ready, false
	if err := stopped(); err != nil {
		return err
	}
	s.take(e.Number)
	now := s.j.a.p.clock()
	s.deadline = s.allowance.Begin(now)
	s.pacer.Next(now, 0, false)
	return nil
}

// Commit skips an epoch without writes if the backup host has answered very recently.
func (s *writes) Commit(e *protocol.Epoch) error {
	if e.Number > 1 && !e.Order.Moving && s.ckpt.has == [pages]bool{} && s.ownership.IsRecent(s.j.a.p.clock()) {
		s.allowance.End(s.j.a.p.clock(), false)
		return nil
	}
	return s.session.Commit(e)
}

func (s *writes) take(epoch uint64) {
	s.ckpt = frame{to: 1, epoch: epoch, branch: s.c.branch, count: s.c.count, mem: s.c.pages, has: s.c.dirty}
	s.c.dirty = [pages]bool{}
}

// Leave sends the last writes to the backup host.
func (s *writes) Leave() {
	if s.generation != 0 && s.j.a.p.disks[s.j.vm].left && s.hungUp == "" {
		s.send()
		s.j.t.wait(commitTimeout, func() bool { return s.committed == s.ckpt.epoch || s.hungUp != "" })
		return
	}
	s.session.Leave()
}

// streams chooses a kind of stream, as primary.streams does.
type streams struct {
	protocol.Stream
	j *job
}

// Connect starts a session.
func (s *streams) Connect(o core.Protection) error {
	s.Stream = &s.j.session
	if o.Mode == core.ModeRestart {
		s.Stream = &writes{session: &s.j.session}
	}
	return s.Stream.Connect(o)
}

// attempt is a primary's attempt to move a guest in restart mode.
type attempt struct {
	began  time.Duration
	failed bool
}

// isReadyToLeave reports whether the guest completes its migration or shuts down for a requested move now. It reports
// an attempt that fails.
func (s *writes) isReadyToLeave(moving bool) bool {
	w, p := s.j.a.p.w, s.j.a.p.raft.state.s.Protections[domains[s.j.vm]]
	if !moving {
		s.attempt = nil
		return false
	}
	if s.attempt == nil {
		s.attempt = &attempt{began: w.now}
	}

	failure := core.Command{Kind: core.MoveFailed, Domain: p.Domain, Generation: s.generation}
	switch {
	case s.attempt.failed || !p.Moving:
		return false
	case hostOf(p.Backup)+1 == w.schedule.Full:
		failure.Cause = "its backup host has no free memory"
	case !s.j.a.p.hasLibvirt(), w.schedule.VMs[s.j.vm].Migration > 0 && !w.hosts[hostOf(p.Backup)].hasLibvirt():
		failure.Cause = errNoLibvirt.Error()
	case w.schedule.VMs[s.j.vm].Migration > 0:
		return w.now-s.attempt.began >= w.schedule.VMs[s.j.vm].Migration
	case !p.MayReboot():
		failure.Cause, failure.NeedsReboot = "it cannot be migrated", true
		w.stats.Held++
	case !w.schedule.VMs[s.j.vm].Stuck:
		w.checkHarm(s.j.vm, core.Harm{Reboot: true})
		w.checkNoRebootForReturn(s.j.vm)
		return true
	case w.now-s.attempt.began < stuckFor:
		return false
	default:
		failure.Cause = "it did not shut down"
	}
	s.attempt.failed = true
	s.j.Tell(failure)
	return false
}
