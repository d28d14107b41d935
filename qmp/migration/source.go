// Package migration has QEMU send its guest, while that runs, to a QEMU that waits for it (commands migrate and migrate-incoming, with the
// capability pause-before-switchover). Before the last step the guest stands still, and the caller says whether it is taken. The bytes go
// through sockets of the caller's.
//
// Nothing here is COLO. There is no goroutine.
package migration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

const (
	// lookEvery is how often QEMU is asked how far it is, and soonEvery when the guest may stand still: it waits for the answer.
	lookEvery = 20 * time.Millisecond
	soonEvery = 2 * time.Millisecond
	// stallMost bounds the time without progress.
	stallMost = time.Minute
	// againMost bounds what comes after all memory was sent once, unless that took longer.
	againMost = 5 * time.Minute
	// noLimit is a bandwidth that is no bound, bytes a second.
	noLimit = 10 << 30
)

// Source is a QEMU whose guest is on its way.
type Source struct {
	client *qmp.Client
	o      Options
	kvm    bool
	pass   pass
}

// Options tune how a guest is sent.
type Options struct {
	Bandwidth uint64        // while it runs, bytes a second; 0: no limit
	Downtime  time.Duration // for which the last part of its memory may take while it stands still
}

// Blocked has QEMU's reasons why it cannot send its guest.
func Blocked(ctx context.Context, c *qmp.Client) ([]string, error) {
	now, err := migrate.Look(ctx, c)
	return now.Blocked, err
}

// Start begins to send a guest that runs. What QEMU writes into conn is for the other QEMU, whose answers it reads there. After an error, and
// whenever the guest is to go on here, Recover is due.
func Start(ctx context.Context, c *qmp.Client, o Options) (s *Source, conn *net.UnixConn, err error) {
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
	s.pass = pass{began: time.Now(), moved: time.Now(), turned: time.Now()}
	return s, conn, nil
}

// prepare: under emulation QEMU (seen in 11.1.3) may miss what its guest writes if it is to guess when little is left (migration/ram.c). So it is not
// to guess there, and standStill says when.
func (s *Source) prepare(ctx context.Context) error {
	parameters := map[string]any{markedBy: mark, "max-bandwidth": s.o.Bandwidth, "downtime-limit": s.o.Downtime.Milliseconds()}
	if s.o.Bandwidth == 0 {
		parameters["max-bandwidth"] = uint64(noLimit)
	}
	if !s.kvm {
		parameters["downtime-limit"] = 0
	}
	if err := setCapabilities(ctx, s.client, "pause-before-switchover", "return-path", "auto-converge"); err != nil {
		return err
	}
	return s.client.Execute(ctx, "migrate-set-parameters", parameters, nil)
}

// AwaitSwitch returns when the guest stands still, with all that it had under way to its disks done, and QEMU waits for Switch.
func (s *Source) AwaitSwitch(ctx context.Context) error {
	for {
		now, there, err := s.look(ctx, "pre-switchover")
		if err != nil || there {
			return err
		}
		if err := s.pass.see(now, time.Now()); err != nil {
			return err
		}
		if !s.kvm && !s.pass.stopped && s.pass.short(s.o.Downtime, time.Now()) {
			if err := s.client.Typed(ctx).Stop(); err != nil {
				return err
			}
			s.pass.stopped = true
		}
		pause := lookEvery
		if s.pass.stopped || s.pass.done > 0 && s.pass.each < time.Second {
			pause = soonEvery
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// Switch has QEMU send the rest. It returns when the other QEMU has its guest, and has said so. From then on this one does nothing to its disks.
// After an error the guest is still this QEMU's.
func (s *Source) Switch(ctx context.Context) error {
	if err := s.client.Execute(ctx, "migrate-continue", map[string]string{"state": "pre-switchover"}, nil); err != nil {
		return err
	}
	for {
		if _, there, err := s.look(ctx, "completed"); err != nil || there {
			return err
		}
		if err := wait.Sleep(ctx, soonEvery); err != nil {
			return err
		}
	}
}

// pass is what was seen of QEMU's passes: in each it sends what the guest has written during the one before.
type pass struct {
	began   time.Time
	moved   time.Time // when more had been sent than before
	sent    uint64
	done    int
	each    time.Duration // how long the last ones took
	turned  time.Time     // when that was seen
	first   time.Time     // when all memory had been sent once
	stopped bool          // the guest was stopped for the last one
}

var (
	errStalls  = errors.New("the migration has stalled; is the backup host reachable?")
	errEndless = errors.New("it changes its memory faster than the network can carry; move it when it is less busy")
)

func (p *pass) see(now migrate.Info, at time.Time) error {
	if now.RAM.Sent > p.sent {
		p.sent, p.moved = now.RAM.Sent, at
	}
	if more := now.RAM.Passes - 1 - p.done; more > 0 {
		p.each = at.Sub(p.turned) / time.Duration(more)
		if p.done == 0 {
			p.first = at
		}
		p.done, p.turned = now.RAM.Passes-1, at
	}
	switch {
	case at.Sub(p.moved) > stallMost:
		return errStalls
	case p.done > 0 && at.Sub(p.first) > max(againMost, p.first.Sub(p.began)):
		return errEndless
	}
	return nil
}

// short says that a last pass would keep the guest for no longer than it may stand still. The longer the others have taken, the longer it may.
func (p *pass) short(most time.Duration, at time.Time) bool {
	return p.done > 1 && max(p.each, at.Sub(p.turned)) < most+at.Sub(p.began)/100
}

// look says how far QEMU is, and whether it has come to a status. It is an error when it will not.
func (s *Source) look(ctx context.Context, status string) (now migrate.Info, there bool, err error) {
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
