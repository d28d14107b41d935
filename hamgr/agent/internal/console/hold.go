package console

import (
	"context"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// QEMU drops the keys and mouse events that it reads while a guest is paused (ui/input.c). So the input of a display
// waits here during a pause. Serial ports lose nothing, and are not held.
const (
	// readTimeout limits the wait for QEMU to read the input that it already has. Viewers have no part in that wait.
	readTimeout = 250 * time.Millisecond
	// readInterval is how often that is checked.
	readInterval = 100 * time.Microsecond
	// keyQueueTime lets QEMU empty its queue of key events, from which it passes one to the guest every 10 ms.
	keyQueueTime = 200 * time.Millisecond
)

// HoldInput prepares a guest's displays for a pause. Their input waits for ResumeInput, but no longer than limit.
func (s *Sessions) HoldInput(guest string, limit time.Duration) {
	s.held.Store(guest, time.Now().Add(limit))
	deadline := time.Now().Add(readTimeout)
	for _, job := range s.displays(guest) {
		for job.State().hasUnreadInput() && time.Now().Before(deadline) {
			wait.Precisely(readInterval)
		}
	}
}

// ResumeInput ends HoldInput. The guest must be running again.
func (s *Sessions) ResumeInput(guest string) { s.held.Delete(guest) }

// Detach is HoldInput for the last pause of a guest that is moving. It disconnects the displays, so that QEMU releases
// the keys that are down. The next QEMU would ignore their release, because it has not seen them being pressed.
func (s *Sessions) Detach(guest string, limit time.Duration) {
	s.HoldInput(guest, limit)
	displays := s.displays(guest)
	for _, job := range displays {
		job.Update(func(s *session) { s.detached = true }).device.Close()
	}
	if len(displays) > 0 {
		time.Sleep(keyQueueTime)
	}
}

func (s *Sessions) displays(guest string) []*jobs.Job[session] {
	return slices.DeleteFunc(s.open.Running(), func(j *jobs.Job[session]) bool {
		return j.Guest != guest || isSerial(j)
	})
}

// admit waits until a console may be written to, and then counts the caller as a writer. It reports whether it has.
func (s *Sessions) admit(ctx context.Context, job *jobs.Job[session]) (admitted bool) {
	wait.Within(ctx, apiv1.MaxInputDelay, time.Millisecond, func() bool {
		now := job.Update(func(state *session) {
			until, held := s.held.Load(job.Guest)
			paused := held && !isSerial(job) && time.Now().Before(until.(time.Time))
			if admitted = !paused && !state.detached; admitted {
				state.writers++
			}
		})
		return admitted || now.detached || wait.IsClosed(job.Done())
	})
	return admitted
}

// hasUnreadInput reports whether input is on its way to QEMU. QEMU handles what it has read before it can pause.
func (s session) hasUnreadInput() bool {
	queued := 0
	if conn, ok := s.device.(syscall.Conn); ok {
		if raw, err := conn.SyscallConn(); err == nil { // Nothing is queued in a closed socket.
			_ = raw.Control(func(fd uintptr) { queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		}
	}
	return s.writers > 0 || queued > 0
}
