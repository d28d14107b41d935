package virt

import (
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"libvirt.org/go/libvirt"
)

func TestOnlyAStartingQEMUIsKilled(t *testing.T) {
	starting := domainState{libvirt.DOMAIN_PAUSED, int(libvirt.DOMAIN_PAUSED_STARTING_UP)}
	for name, c := range map[string]struct {
		state  domainState
		err    error
		killed bool
	}{
		"starting":  {state: starting, killed: true},
		"suspended": {state: domainState{libvirt.DOMAIN_PAUSED, int(libvirt.DOMAIN_PAUSED_USER)}},
		"running":   {state: domainState{libvirt.DOMAIN_RUNNING, int(libvirt.DOMAIN_RUNNING_BOOTED)}},
		"unknown":   {state: starting, err: errors.New("libvirt did not respond")},
	} {
		t.Run(name, func(t *testing.T) {
			qemu := exec.CommandContext(t.Context(), "sleep", "1h")
			must(t, qemu.Start())
			err := killIfStarting(qemu.Process.Pid, func() (domainState, error) { return c.state, c.err })

			must(t, qemu.Process.Signal(syscall.SIGTERM))
			_ = qemu.Wait() // It reports the first of the two signals.
			status, _ := qemu.ProcessState.Sys().(syscall.WaitStatus)
			if killed := status.Signal() == syscall.SIGKILL; killed != c.killed || killed != (err == nil) {
				t.Errorf("got the signal %q and the error %v, want a kill: %t", status.Signal(), err, c.killed)
			}
		})
	}
}

func TestAbortStartWithoutAQEMU(t *testing.T) {
	err := new(Host).AbortStart(t.Context(), "without-a-qemu") // This host has no libvirt to ask.
	if err == nil || !strings.Contains(err.Error(), "no QEMU") {
		t.Errorf("got %v, want an error about the missing QEMU", err)
	}
}
