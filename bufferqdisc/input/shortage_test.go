package input

import (
	"errors"
	"runtime/debug"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// eachShortage runs do on a host, and fails one of its requests for kernel memory after the other: a BPF map, a socket's
// buffer or a socket's filter. Each failure must be reported, and must leave nothing behind.
func (l *lab) eachShortage(h *host, do func() error) {
	l.t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close a forgotten file.
	h.Enter()
	must(l.t, do()) // The BPF library probes the kernel once, and would remember a failure.
	wantNothingLeft, users := l.untilLeft(), hostBudget.users

	for at := 1; !l.t.Failed(); at++ {
		var err error
		requests := 0
		must(l.t, inject.Calls([]int32{unix.SYS_BPF, unix.SYS_SETSOCKOPT}, func(n inject.Notification) unix.Errno {
			createsMap := n.Call == unix.SYS_BPF && n.Args[0] == unix.BPF_MAP_CREATE
			if createsMap || n.SetsOption(unix.SO_RCVBUFFORCE) || n.SetsOption(unix.SO_ATTACH_BPF) {
				if requests++; requests == at {
					return unix.ENOMEM
				}
			}
			return 0
		}, func() { h.Enter(); err = do() }))

		if hostBudget.users != users {
			l.t.Errorf("request %d: got %d users of the host's budget, want %d", at, hostBudget.users, users)
		}
		if requests < at {
			must(l.t, err)
			break
		}
		if !errors.Is(err, unix.ENOMEM) {
			l.t.Errorf("request %d: got %v, want ENOMEM", at, err)
		}
	}
	wantNothingLeft()
}

func TestMirrorWithoutKernelMemory(t *testing.T) {
	l := newLab(t, 1, false)
	c := l.mirrorConfig(l.keep(RecorderConfig{}))
	l.eachShortage(l.primary, func() error {
		m, err := NewMirror(c)
		if err != nil {
			return err
		}
		return m.Close()
	})
}

func TestRecorderWithoutKernelMemory(t *testing.T) {
	l := newLab(t, 1, false)
	g := l.backup.guests[0]
	l.eachShortage(l.backup, func() error {
		k, err := NewRecorder(l.recorderConfig())
		if err != nil {
			return err
		}
		return errors.Join(k.PrepareTaps([]Tap{{Name: g.name, MAC: g.mac.String()}}), k.Close())
	})
}

func TestProbeWithoutKernelMemory(t *testing.T) {
	l := newLab(t, 1, false)
	l.eachShortage(l.primary, Probe)
}
