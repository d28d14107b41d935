package primary

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// QEMU lets its guest run after each checkpoint, and when it leaves a session, also one that somebody
// has suspended. So no checkpoint is taken of a guest that is paused by its user's wish. Its last
// one stays good: the guest changes nothing, and what it has sent since is held. The same holds for a guest that sleeps (S3).

const (
	// userEvery is how often it is looked whether a suspended guest may run again.
	userEvery = 10 * time.Millisecond
	// suspendTimeout bounds the wait for libvirt to suspend a guest again.
	suspendTimeout = 2 * time.Second
	// asleepEvery is how often QEMU is asked whether a guest sleeps that seemed to. A processor that works is seen earlier.
	asleepEvery = time.Second
	// sleepsAfter is how soon after its last packet a guest may sleep: it first stops its devices.
	sleepsAfter = 20 * time.Millisecond
	// stateTimeout bounds the wait for QEMU's word on its guest: libvirt may be away.
	stateTimeout = 2 * time.Second
)

var (
	errSuspended = errors.New("it was suspended")
	errPanicked  = errors.New("its kernel panicked, and its on_crash action needs its memory")
)

// takenOver ends the session of a guest that its backup can run on from the last checkpoint, and QEMU takes no other one.
type takenOver string

func (e takenOver) Error() string        { return string(e) }
func (e takenOver) Is(target error) bool { return target == protocol.ErrHung }

const errAsleep = takenOver("it is in sleep mode, and was taken over from its last checkpoint")

// awaitReboot returns when libvirt has let a guest run that it reboots. It may have failed to.
func (s *stream) awaitReboot() error {
	for end := time.Now().Add(destroyDelay); s.fate.known().reboots() && time.Now().Before(end); {
		if err := wait.Sleep(s.ctx, userEvery); err != nil {
			return err
		}
	}
	return nil
}

// awaitAwake returns when the guest does not sleep, and QEMU can take a checkpoint. Else QEMU would end (qmp/colo/runstate.go). One that
// has just sent something does not sleep, nor one with a processor that works. libvirt hears of it too late.
func (s *stream) awaitAwake() error {
	for time.Since(s.sent) > sleepsAfter && s.vcpus.idle() {
		is, o := s.runState(), s.Order()
		if sleeps, err := mayStop(is, o != nil && o.Moving); err != nil || !sleeps {
			return err
		}
		for end := time.Now().Add(asleepEvery); time.Now().Before(end) && s.vcpus.idle(); {
			if err := wait.Sleep(s.ctx, userEvery); err != nil {
				return err
			}
		}
	}
	return nil
}

// runState is QEMU's word on the guest; empty: the guest has sent something meanwhile, which is not to wait, or QEMU could not be asked.
func (s *stream) runState() (is string) {
	ctx, cancel := context.WithTimeout(s.ctx, stateTimeout)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() {
		defer cancel()
		is, _ = s.node.Libvirt.RunState(ctx, s.initial.Domain)
	})
	if s.network.Held() {
		if sent, _ := s.network.buffer.AwaitOutput(ctx, time.Now().Add(stateTimeout)); sent {
			s.sent = time.Now()
			s.clock.Output(s.sent)
			cancel()
		}
	}
	asking.Wait()
	return is
}

// mayStop says what a checkpoint would meet, by QEMU's word on its guest. moving: it is taken of a guest that is paused, too.
func mayStop(is string, moving bool) (sleeps bool, err error) {
	switch {
	case is == "internal-error", is == "prelaunch" && moving: // KVM gave up; or it was reset while it was suspended
		return false, takenOver("its QEMU cannot take a checkpoint (" + is + ")")
	case is == "suspended" && moving:
		return true, errAsleep
	}
	return is == "suspended" || is == "shutdown", nil // libvirt ends the latter, or reboots it
}

// endWithPanic ends the session of a guest whose memory is to be kept when its kernel panics. Any other one stays in it, while libvirt ends
// or resets the guest.
func (s *stream) endWithPanic() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.fate.panics:
			var err error // its on_crash may be another one since the session began
			if s.panicked, err = s.node.Libvirt.Inspect(s.ctx, s.initial.Domain); err == nil && s.panicked.KeepsMemory() {
				s.end(errPanicked)
				return
			}
		}
	}
}

// keepMemory does after a panic what libvirt could not do in the session.
func (s *stream) keepMemory() {
	s.report.Tell(core.Command{Kind: core.Trouble, Domain: s.initial.Domain, Generation: s.initial.Generation, Cause: errPanicked.Error()})
	if err := s.node.Libvirt.PreserveCrashMemory(s.lifetime, s.panicked); err != nil {
		s.log.Warn("the guest's kernel panicked, and the memory for its on_crash action may be lost", "err", err)
	}
}

// awaitResumed returns when nobody wants the guest to be paused, or when it is to move: it is handed over
// as it stands. Either way the cluster knows: nobody may see what a guest does that a failover would suspend again.
func (s *stream) awaitResumed() error {
	err := s.awaitReboot()
	if err == nil {
		err = s.awaitAwake()
	}
	if err != nil {
		return err
	}
	for {
		why, o := s.pauseReason(), s.Order()
		moving := o != nil && o.Moving
		switch {
		case why == virt.PausedByDiskError:
			return errDisk
		case why == virt.PausedBySleep && moving:
			return errAsleep
		}
		if told := s.tellSuspended(why == virt.PausedByUser); told && (why == "" || moving) {
			return nil
		}
		if err := wait.Sleep(s.ctx, userEvery); err != nil {
			return err
		}
	}
}

// tellSuspended has the cluster know whether the guest is to be paused after a failover, too. It says
// whether the cluster knows. One thing is told at a time, or an old one could arrive last.
func (s *stream) tellSuspended(now bool) (known bool) {
	if s.suspended == now || !s.reportingSuspend.CompareAndSwap(false, true) {
		return s.suspended == now && !s.reportingSuspend.Load()
	}
	s.suspended = now
	s.report.tellThen(s.suspension(now), func() { s.reportingSuspend.Store(false) })
	return false
}

func (s *stream) suspension(now bool) core.Command {
	c := core.Command{Kind: core.Resumed, Domain: s.initial.Domain, Generation: s.initial.Generation}
	if now {
		c.Kind = core.Suspended
	}
	return c
}

// mayRun is for the end of the first copy, from which on QEMU lets the guest run.
func (s *stream) mayRun() error {
	if is, err := s.node.Libvirt.RunState(s.ctx, s.initial.Domain); err != nil || is == "io-error" { // libvirt hears of that a little later
		return errors.Join(err, errDisk)
	}
	if s.pauseReason() != virt.PausedByUser {
		return nil
	}
	_ = s.report.Propose(s.suspension(true)) // else the next attempt finds it
	return errSuspended
}

// pauseReason is why the guest is paused, other than for a checkpoint; empty: it is not. A session begins with a
// guest that runs. If libvirt takes it for suspended then, it has not heard yet that it was restored. Nor does a panic stop the guest in a
// session: libvirt hears of the next checkpoint that it runs.
func (s *stream) pauseReason() string {
	why := virt.PauseReason(s.initial.Domain)
	if why == virt.PausedByPanic {
		why = ""
	}
	if s.seenRunning = s.seenRunning || why == ""; !s.seenRunning {
		return ""
	}
	return why
}

// suspendAgain is for a guest that QEMU has let run although its user has suspended it.
func (s *stream) suspendAgain() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), suspendTimeout)
	defer cancel()
	if err := s.node.Libvirt.Suspend(ctx, s.initial.Domain); err != nil {
		s.log.Warn("could not suspend the guest again; it is running", "err", err)
	}
}
