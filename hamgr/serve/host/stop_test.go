package host

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// stoppingDaemon records the steps of its stop.
type stoppingDaemon struct {
	restarts, hostStops, starting, guests, noLibvirt, lastCopy bool

	steps []string
}

func (d *stoppingDaemon) step(ctx context.Context, name string) error {
	if ctx.Err() == nil {
		d.steps = append(d.steps, name)
	}
	return errors.New(name + " failed")
}

func (d *stoppingDaemon) PrepareRestart(ctx context.Context) error { return d.step(ctx, "prepare") }
func (d *stoppingDaemon) Resign(ctx context.Context) error         { return d.step(ctx, "resign") }
func (d *stoppingDaemon) AwaitSuccessor(ctx context.Context) error { return d.step(ctx, "await") }
func (d *stoppingDaemon) RunsGuests() bool                         { return d.guests }
func (d *stoppingDaemon) LostLibvirt() bool                        { return d.noLibvirt }
func (d *stoppingDaemon) HoldsLastCopy() bool                      { return d.lastCopy }

func TestStoppingDaemonDoesNotKeepGuestsWaiting(t *testing.T) {
	const cleanup = time.Minute
	for name, c := range map[string]struct {
		daemon stoppingDaemon
		want   time.Duration
		steps  string
	}{
		"no guests":       {stoppingDaemon{}, cleanup, "resign await"},
		"silent guests":   {stoppingDaemon{guests: true}, cleanupTimeout, "resign await"},
		"libvirt is down": {stoppingDaemon{noLibvirt: true}, cleanupPollInterval, "resign await"},
		"a restart":       {stoppingDaemon{restarts: true}, cleanupTimeout, "prepare resign"},
		"an early stop":   {stoppingDaemon{restarts: true, starting: true}, cleanup, ""},
		"a restore":       {stoppingDaemon{guests: true, noLibvirt: true, lastCopy: true}, cleanup, "resign await"},
		"a host shutdown": {stoppingDaemon{guests: true, hostStops: true}, cleanup, "resign await"},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, started := &c.daemon, make(chan stoppable, 1)
			if !d.starting {
				check.Send(t, started, stoppable(d), "the daemon starts")
			}
			s := Service{Restarts: func() bool { return d.restarts }, HostStops: func() bool { return d.hostStops }}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()

			var log strings.Builder
			began := time.Now()
			err := s.supervise(ctx, slog.New(slog.NewTextHandler(&log, nil)), started, func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(cleanup)
				return errors.New("its own result")
			})
			took, steps := time.Since(began), strings.Join(d.steps, " ")
			if took != c.want || steps != c.steps || (err != nil) != (took == cleanup) {
				t.Errorf("%s: got %v after %v and the steps %q, want %v and %q", name, err, took, steps, c.want, c.steps)
			}
			if text := log.String(); strings.Count(text, "failed") != len(d.steps) || strings.Contains(text, "cleanup") != (err == nil) {
				t.Errorf("%s: got the log %q, want each failed step and any abandoned cleanup", name, text)
			}
			time.Sleep(cleanup)
		})
	}
}

func TestDaemonThatFailsIsCanceledWithoutAStopRequest(t *testing.T) {
	failure := errors.New("the daemon failed")
	var running context.Context
	err := Service{}.supervise(t.Context(), slog.New(slog.DiscardHandler), nil, func(ctx context.Context) error {
		running = ctx
		return failure
	})
	if !errors.Is(err, failure) || running.Err() == nil {
		t.Errorf("got %v and the context error %v, want the failure and a canceled context", err, running.Err())
	}
}

// preparedDaemon is a stoppingDaemon whose steps succeed.
type preparedDaemon struct{ stoppingDaemon }

func (*preparedDaemon) PrepareRestart(context.Context) error { return nil }
func (*preparedDaemon) AwaitSuccessor(context.Context) error { return nil }
func (*preparedDaemon) Resign(context.Context) error         { return nil }

func TestStopAsksAboutAHostShutdownOnlyWhenItMatters(t *testing.T) {
	for name, c := range map[string]struct {
		daemon stoppingDaemon
		want   int
	}{
		"a restart":       {stoppingDaemon{restarts: true}, 0},
		"no guests":       {stoppingDaemon{}, 0},
		"a host shutdown": {stoppingDaemon{guests: true}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			started, asked := make(chan stoppable, 1), 0
			check.Send(t, started, stoppable(&preparedDaemon{c.daemon}), "the daemon starts")
			s := Service{
				Restarts:  func() bool { return c.daemon.restarts },
				HostStops: func() bool { asked++; return true },
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			cleanup, finish := context.WithTimeout(t.Context(), 2*cleanupTimeout)
			defer finish()

			var text strings.Builder
			log := slog.New(slog.NewTextHandler(&text, nil))
			check.Must(t, s.supervise(ctx, log, started, func(context.Context) error {
				<-cleanup.Done()
				return nil
			}))
			if asked != c.want || strings.Contains(text.String(), "err=") {
				t.Errorf("%s: got %d calls and the log %q, want %d and no error", name, asked, text.String(), c.want)
			}
		})
	}
}
