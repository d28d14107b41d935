package virt

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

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

func TestAbandonedStartIsAbortedOnlyWhileItIsPending(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	must(t, h.Define(t.Context(), `<domain type="test"><name>late</name><memory>1024</memory><os><type>hvm</type></os></domain>`))
	defer func() { must(t, h.WithDomain(t.Context(), "late", "undefine", (*libvirt.Domain).Undefine)) }()

	synctest.Test(t, func(t *testing.T) {
		const lateBy = 10 * time.Second
		for qemuAfter, want := range map[time.Duration]int32{lateBy / 2: 1, 2 * lateBy: 0} {
			slow := func(*libvirt.Domain) error { time.Sleep(StartTimeout + lateBy); return nil }
			if err := h.StartDomain(t.Context(), "late", 0, slow); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want a timeout", err)
			}

			var kills atomic.Int32
			appears := time.Now().Add(qemuAfter)
			for range 2 {
				h.abandonStart("late", func(context.Context, string) error {
					if time.Now().Before(appears) {
						return errors.New("the domain has no QEMU")
					}
					kills.Add(1)
					return nil
				})
			}
			time.Sleep(3 * lateBy)
			if info, err := h.Inspect(t.Context(), "late"); !info.IsOff() || info.Paused() || kills.Load() != want {
				t.Errorf("got %q (%v) after %d kills, want a domain that is off after %d", info.State, err, kills.Load(), want)
			}
		}
	})
}
