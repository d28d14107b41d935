package replication

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// A guest that shuts down before its first epoch has no replica to complete.
func TestShutdownDuringTheInitialSync(t *testing.T) {
	f := newFixture(t, core.ModeRestart)
	commits := f.serve(gigabit, 0)
	check.Must(t, f.guest.QEMU.watch(program(t, "qemu", "true")))
	defer f.guest.QEMU.Close()
	f.link.qemu = f.guest.QEMU.Process()
	f.guest.Events.ShutdownRequested()
	if f.Leave(); f.link.ctx.Err() == nil || commits.Load() != 0 {
		t.Errorf("got %d commits, want the session ended without one", commits.Load())
	}
}

// TestShutDownSaysWhy checks that the event log gives the reason for a reboot.
func TestShutDownSaysWhy(t *testing.T) {
	m, why := newMove(), "it uses devices of its host"
	if err := m.shutdownCause(); !errors.Is(err, errShutDown) {
		t.Error(err)
	}
	m.reboot.Store(&why)
	if err := m.shutdownCause(); err.Error() != why {
		t.Error(err)
	}
}
