package replication

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

// clusterWith returns a cluster whose only guest has these remarks.
func clusterWith(r core.Remarks) *clustertest.Stub {
	return &clustertest.Stub{Current: core.State{Protections: map[string]core.Protection{"g1": {Remarks: r}}}}
}

// reportLog records whole commands.
type reportLog struct {
	Cluster
	commands []core.Command
}

func (r *reportLog) Report(c core.Command, _ func()) { r.commands = append(r.commands, c) }

// The fixture has no QEMU, so an attempt to shut the guest down fails.
func TestGuestIsRebootedOnlyWithConsent(t *testing.T) {
	const attempt = "cannot find the guest's QEMU process; live migration is not possible: it has a device"
	needsReboot := needsRebootError{"it has a device"}
	moving, liveOnly := core.Remarks{Moving: true}, core.Remarks{Moving: true, Terms: core.Terms{LiveOnly: true}}
	for name, c := range map[string]struct {
		guest     core.Remarks
		withdrawn bool
		err       error
		want      string // the cause of the reported failure
		refused   bool   // only the consent was missing
	}{
		"with consent":                 {guest: moving, err: needsReboot, want: attempt},
		"without consent":              {guest: liveOnly, err: needsReboot, want: "it has a device", refused: true},
		"another failure":              {guest: liveOnly, err: io.EOF, want: "EOF"},
		"cancelled":                    {err: needsReboot},
		"cancelled, and then repeated": {guest: moving, withdrawn: true, err: needsReboot},
	} {
		t.Run(name, func(t *testing.T) {
			w, reports, m := newFixture(t, core.ModeRestart).writes, &reportLog{}, newMove()
			w.cluster, w.node.Cluster = reports, clusterWith(c.guest)
			if c.withdrawn {
				close(m.withdrawn)
			}
			w.afterMigrationFailed(m, c.err)

			var got core.Command
			if len(reports.commands) > 0 {
				got = reports.commands[0]
			}
			if got.Cause != c.want || got.NeedsReboot != c.refused {
				t.Errorf("got the report %+v, want the cause %q and NeedsReboot %t", got, c.want, c.refused)
			}
			if got, want := m.reboot.Load() != nil, strings.HasPrefix(c.want, "cannot find"); got != want {
				t.Errorf("got a shutdown: %t, want %t", got, want)
			}
		})
	}
}

func TestMigrationWaitsForItsPortUntilItIsCancelled(t *testing.T) {
	w, waiting := newFixture(t, core.ModeRestart).writes, make(chan struct{})
	w.awaitPorts = func(ctx context.Context, _ core.Protection) error {
		close(waiting)
		<-ctx.Done()
		return ctx.Err()
	}
	m, result := newMove(), make(chan error)
	defer close(m.over)
	w.move, w.moveRequested = m, true
	ours, destination := tcpPair(t)
	go func() { result <- w.migrateTo(m, nil, ours.(*net.TCPConn)) }()

	check.Receive(t, waiting, "the wait for the port")
	w.followRequest(false)
	if err := check.Receive(t, result, "the end of the attempt"); !errors.Is(err, context.Canceled) || m.begun {
		t.Errorf("got %v and a migration: %t, want a cancellation before it begins", err, m.begun)
	}
	if _, err := destination.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v at the destination, want a closed connection", err)
	}
}

func TestRepeatedMoveWaitsForTheCancelledAttempt(t *testing.T) {
	w, first := newFixture(t, core.ModeRestart).writes, newMove()
	w.move, w.moveRequested = first, true
	for _, moving := range []bool{true, false, false, true} {
		w.followRequest(moving)
	}
	if w.move != first || w.moveRequested || !wait.IsClosed(first.withdrawn) {
		t.Error("got a second attempt, or a first one that was not withdrawn")
	}

	close(first.paused) // It was too late to stop the migration, so the repeated request can complete it.
	close(first.over)
	if w.followRequest(true); w.move != first {
		t.Error("got a second attempt for a guest that is paused for its switchover")
	}
}

func TestMoveIsPausedOnlyWhenQEMUWaitsForTheSwitch(t *testing.T) {
	for name, c := range map[string]struct {
		status, refused   string // of the migration, and a command
		withdrawn, reboot bool
		err               string
	}{
		"paused":             {status: "pre-switchover"},
		"failed":             {status: "failed", err: "stopped the migration"},
		"cancelled":          {status: "active", withdrawn: true, err: "canceled"},
		"migration refused":  {refused: "migrate", reboot: true, err: "not now"},
		"parameters refused": {refused: "migrate-set-parameters", err: "not now"},
	} {
		t.Run(name, func(t *testing.T) {
			w, m := newFixture(t, core.ModeRestart).writes, newMove()
			w.awaitPorts = func(context.Context, core.Protection) error { return nil }
			monitor := qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
				switch command {
				case c.refused:
					return nil, errors.New("not now")
				case "query-migrate-capabilities":
					return []any{}, nil
				case "query-migrate":
					if c.withdrawn && !wait.IsClosed(m.withdrawn) {
						close(m.withdrawn)
					}
					return map[string]string{"status": c.status}, nil
				}
				return nil, nil
			})
			ours, destination := tcpPair(t)

			err := w.migrateTo(m, qmp.New(monitor), ours.(*net.TCPConn))
			_, reboot := errors.AsType[needsRebootError](err)
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got %v, want the error %q", err, c.err)
			}
			got := [5]bool{m.begun, m.source != nil, wait.IsClosed(m.paused), !m.since.IsZero(), reboot}
			if want := [5]bool{true, c.refused == "", c.err == "", c.err == "", c.reboot}; got != want {
				t.Errorf("got %v for the beginning, the source, the pause, its time and a reboot, want %v", got, want)
			}
			if c.refused != "" {
				if _, err := destination.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
					t.Errorf("got %v at the destination, want a closed connection", err)
				}
			}
		})
	}
}

// The fixture has no QEMU, so each attempt fails.
func TestEachRequestStartsOneAttemptToMove(t *testing.T) {
	f, reports := newFixture(t, core.ModeRestart), &reportLog{}
	f.useTestDriver(t)
	w := f.writes
	w.cluster, w.node.Cluster = reports, clusterWith(core.Remarks{Moving: true})
	w.info.Name, w.info.Domain = "g1", &libvirtxml.Domain{}
	w.changes.served.Store(math.MaxUint64) // The backup host has all changes.

	for _, step := range []struct {
		name     string
		moving   bool
		failures int
	}{
		{name: "no request"},
		{name: "a request", moving: true, failures: 1},
		{name: "the same request", moving: true, failures: 1},
		{name: "its end", failures: 1},
		{name: "another request", moving: true, failures: 2},
	} {
		e := &protocol.Epoch{Order: core.Protection{Remarks: core.Remarks{Moving: step.moving}}}
		check.Must(t, w.Capture(e, func() error { return nil }))
		if w.move != nil {
			check.Receive(t, w.move.over, "the end of the attempt")
		}
		if got := len(reports.commands); got != step.failures {
			t.Fatalf("%s: got %d failed attempts, want %d", step.name, got, step.failures)
		}
	}
}

// onWrite calls itself for each write.
type onWrite func()

func (f onWrite) Write(b []byte) (int, error) {
	f()
	return len(b), nil
}

// A late report could end the next move.
func TestFailedShutdownIsNotReportedAfterTheMoveHasEnded(t *testing.T) {
	for name, end := range map[string]func(*diskWrites, *move){
		"the session ends":      func(w *diskWrites, _ *move) { w.abort(nil) },
		"the move is cancelled": func(_ *diskWrites, m *move) { close(m.withdrawn) },
	} {
		t.Run(name, func(t *testing.T) {
			w, reports, m := newFixture(t, core.ModeRestart).writes, &reportLog{}, newMove()
			w.cluster, w.node.Cluster = reports, clusterWith(core.Remarks{Moving: true})
			atShutdown := sync.OnceFunc(func() { end(w, m) }) // The first log entry announces the shutdown.
			w.log = slog.New(slog.NewTextHandler(onWrite(atShutdown), nil))

			w.afterMigrationFailed(m, needsRebootError{"it has a device"})
			if len(reports.commands) > 0 {
				t.Errorf("got the reports %+v, want none", reports.commands)
			}
		})
	}
}
