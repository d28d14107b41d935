// Package migration live-migrates a guest between two QEMU processes, over sockets that the caller provides. It does
// not use COLO, and starts no goroutines.
//
// The source pauses the guest before the last step (the capability pause-before-switchover), and the caller decides
// whether to complete the migration.
package migration

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

const (
	// pollInterval is how often the progress is queried. fastPollInterval applies when the guest may be paused, because
	// any delay then adds to its downtime.
	pollInterval     = 20 * time.Millisecond
	fastPollInterval = 2 * time.Millisecond
	// noLimit is a bandwidth that is practically unlimited, in bytes per second.
	noLimit = 10 << 30
)

// Source is the sending side of a migration.
type Source struct {
	client   *qmp.Client
	o        Options
	kvm      bool
	progress progress
}

// Options are the limits of a migration.
type Options struct {
	Bandwidth uint64        // bytes per second while the guest is running; 0 means unlimited
	Downtime  time.Duration // how long the guest may be paused for the last pass
}

// Blocked returns the reasons why QEMU cannot migrate its guest, if there are any.
func Blocked(ctx context.Context, c *qmp.Client) ([]string, error) {
	now, err := migrate.Look(ctx, c)
	return now.Blocked, err
}

// Start begins to migrate a running guest. The caller must relay conn to the destination QEMU, in both directions. It
// must call Recover after an error, and whenever the guest is to stay on this host.
func Start(ctx context.Context, c *qmp.Client, o Options) (s *Source, conn *net.UnixConn, err error) {
	ctx, cancel := limitStall(ctx)
	defer cancel()
	s = &Source{client: c, o: o}
	if s.kvm, err = migrate.HasKVM(ctx, c); err != nil {
		return nil, nil, err
	}
	if err := s.prepare(ctx); err != nil {
		return nil, nil, err
	}
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return nil, nil, err
	}
	defer theirs.Close()
	if err := migrate.Into(ctx, c, fdName, theirs); err != nil {
		conn.Close()
		return nil, nil, err
	}
	s.progress = progress{started: time.Now(), lastProgress: time.Now(), passStarted: time.Now()}
	return s, conn, nil
}

// prepare sets the capabilities and parameters. Without KVM, it sets the downtime limit to 0, because QEMU can miss
// writes of an emulated guest when it estimates the remaining memory (migration/ram.c, seen in 11.1.3). AwaitSwitch
// then pauses the guest itself.
func (s *Source) prepare(ctx context.Context) error {
	parameters := map[string]any{
		markerParameter:  markerValue,
		"max-bandwidth":  cmp.Or(s.o.Bandwidth, noLimit),
		"downtime-limit": s.o.Downtime.Milliseconds(),
	}
	if !s.kvm {
		parameters["downtime-limit"] = 0
	}
	if err := setCapabilities(ctx, s.client, "pause-before-switchover", "return-path", "auto-converge"); err != nil {
		return err
	}
	return s.client.Execute(ctx, "migrate-set-parameters", parameters, nil)
}

// AwaitSwitch returns when the guest is paused, its disk I/O is complete, and QEMU is waiting for Switch.
func (s *Source) AwaitSwitch(ctx context.Context) error {
	for {
		now, reached, err := s.poll(ctx, "pre-switchover")
		if err != nil || reached {
			return err
		}
		if err := s.progress.update(now, time.Now()); err != nil {
			return err
		}

		// With KVM, QEMU decides when to pause the guest. Without it, that is done here; see prepare.
		if !s.kvm && !s.progress.stopped && s.progress.readyToPause(s.o.Downtime, time.Now()) {
			if err := s.pauseGuest(ctx); err != nil {
				return err
			}
			s.progress.stopped, s.progress.stoppedAt = true, time.Now()
		}

		pause := pollInterval
		if s.progress.stopped || s.progress.passes > 0 && s.progress.passTime < time.Second {
			pause = fastPollInterval
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

func (s *Source) pauseGuest(ctx context.Context) error {
	ctx, cancel := limitStall(ctx)
	defer cancel()
	return s.client.Typed(ctx).Stop()
}

// limitStall bounds a step that shows no progress. QEMU answers no command while it flushes a hung disk.
func limitStall(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, stallTimeout, errStuck)
}

// Switch sends the rest of the guest, and returns when the destination has confirmed it. The source no longer accesses
// the disks after that. After an error, the source still owns the guest.
func (s *Source) Switch(ctx context.Context) error {
	ctx, cancel := limitStall(ctx)
	defer cancel()
	if err := s.client.Execute(ctx, "migrate-continue", map[string]string{"state": "pre-switchover"}, nil); err != nil {
		return err
	}
	return wait.Poll(ctx, fastPollInterval, func() (bool, error) {
		_, reached, err := s.poll(ctx, "completed")
		return reached, err
	})
}

// poll queries the migration, and reports whether it has reached the given status. It returns an error if the migration
// has ended otherwise.
func (s *Source) poll(ctx context.Context, status string) (now migrate.Info, reached bool, err error) {
	ctx, cancel := limitStall(ctx)
	defer cancel()
	now, err = migrate.Look(ctx, s.client)
	switch {
	case err != nil || now.Status == status:
		return now, err == nil, err
	case now.Over() && now.Reason == "":
		err = fmt.Errorf("QEMU stopped the migration (%s); see its log on both hosts", now.Status)
	case now.Over():
		err = fmt.Errorf("QEMU stopped the migration: %s", now.Reason)
	}
	return now, false, err
}
