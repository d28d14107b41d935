package testbed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/large"
)

// ErrReplicaLost means that a sync has failed, or that a complete replica was given up.
var ErrReplicaLost = errors.New("the guest lost its replica")

// LargeGuest is g1 as a large guest, with a client that measures how long it waits for responses.
type LargeGuest struct {
	SyncLimit time.Duration // for each step

	bed     *Bed
	size    large.Size
	client  *Client
	primary string
	seen    uint64 // the index of the last event that was examined
}

// Step is the measurement of one step.
type Step struct {
	Took        time.Duration // until the guest was protected
	LongestWait time.Duration // of the client
}

// StartLarge starts g1 on h1 with one small disk and the thin ones, and puts it under load. The lab needs three hosts.
func (b *Bed) StartLarge(ctx context.Context, size large.Size) (*LargeGuest, error) {
	g := b.g1(0)
	g.Disks = []image.Disk{{}}
	size.Enlarge(&g)
	if err := b.Start(ctx, "h1", g); err != nil {
		return nil, err
	}
	if err := b.LoadLarge(ctx, guestAddr, size); err != nil {
		return nil, err
	}
	l := &LargeGuest{SyncLimit: 2*time.Minute + size.Allowance(), bed: b, size: size, primary: "h1"}
	l.client = b.StartClient(ctx, 50*time.Millisecond, 0)
	return l, l.client.More(ctx, 1)
}

// SetDiskWrites changes the guest's disk writes per second.
func (l *LargeGuest) SetDiskWrites(ctx context.Context, rate int) error {
	l.size.DiskWrites = rate
	return l.bed.LoadLarge(ctx, guestAddr, l.size)
}

// Protect protects the guest. Like Move and Crash, it fails unless the first sync succeeds.
func (l *LargeGuest) Protect(ctx context.Context) (Step, error) {
	return l.step(ctx, "hamgr protect g1 --wait=false")
}

// Move moves the guest to its backup host, and waits until it is protected again.
func (l *LargeGuest) Move(ctx context.Context) (Step, error) {
	return l.leave(ctx, "hamgr move g1")
}

// Crash kills the guest's QEMU, and waits until the guest is protected again.
func (l *LargeGuest) Crash(ctx context.Context) (Step, error) {
	return l.leave(ctx, "kill -KILL $(cat /run/libvirt/qemu/g1.pid)")
}

// leave calls step with a script that must make the guest change hosts.
func (l *LargeGuest) leave(ctx context.Context, script string) (Step, error) {
	from := l.primary
	s, err := l.step(ctx, script)
	if err == nil && l.primary == from {
		err = fmt.Errorf("the guest still runs on %s", from)
	}
	return s, err
}

// step runs a script on the primary, and waits for the end of the next sync.
func (l *LargeGuest) step(ctx context.Context, script string) (s Step, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, l.SyncLimit, fmt.Errorf("not protected within %v", l.SyncLimit))
	defer cancel()
	began := time.Now()
	if _, err := l.bed.Run(ctx, l.primary, script); err != nil {
		return s, err
	}
	// Each query takes CPU time from the sync, so they are rare, and the time comes from the event.
	err = poll.Poll(ctx, time.Second, func() (bool, error) {
		events, err := l.newEvents(ctx)
		i := slices.IndexFunc(events, func(e core.Event) bool { return e.Kind == core.Synced })
		if i >= 0 {
			s.Took = events[i].Time.Sub(began)
		}
		return i >= 0, err
	})
	if err != nil {
		return s, err
	}
	status, err := l.bed.Status(ctx, "h3")
	p, missing := status.Guest("g1")
	if err := errors.Join(err, missing); err != nil {
		return s, err
	}
	l.primary = p.Primary
	s.LongestWait, err = l.longestWait(ctx, began)
	return s, err
}

// Rest leaves the guest alone for a time, in which it must keep its replica.
func (l *LargeGuest) Rest(ctx context.Context, d time.Duration) (s Step, err error) {
	began := time.Now()
	if err := poll.Sleep(ctx, d); err != nil {
		return s, err
	}
	s.LongestWait, err = l.longestWait(ctx, began)
	_, lost := l.newEvents(ctx)
	return s, errors.Join(err, lost)
}

// newEvents returns the guest's events since the last call, and an error if one of them is a failure.
func (l *LargeGuest) newEvents(ctx context.Context) ([]core.Event, error) {
	events, err := l.bed.Events(ctx, "h3")
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Index <= l.seen || e.Domain != "g1" })
	for _, e := range events {
		l.seen = max(l.seen, e.Index)
		switch e.Kind {
		case core.GoSolo:
			err = errors.Join(err, fmt.Errorf("%w: %s", ErrReplicaLost, e.Cause))
		case core.MoveFailed, core.MarkLost, core.GiveBack:
			err = errors.Join(err, fmt.Errorf("unexpected event %s: %s", e.Kind, e.Cause))
		}
	}
	return events, err
}

// longestWait awaits further responses first, so that it includes a request that is still pending.
func (l *LargeGuest) longestWait(ctx context.Context, since time.Time) (longest time.Duration, err error) {
	err = l.client.More(ctx, 20)
	for _, s := range l.client.Samples() {
		if s.Sent.Add(s.Latency).After(since) {
			longest = max(longest, s.Latency)
		}
	}
	return longest, err
}

// Unprotect ends the protection, and waits until the standby has exited.
func (l *LargeGuest) Unprotect(ctx context.Context) error {
	if _, err := l.bed.Tell(ctx, l.primary, "unprotect", "g1"); err != nil {
		return err
	}
	standbyRuns := func(host string) bool {
		_, err := l.bed.Host(host).Exec(ctx, "pgrep", "qemu-system")
		return host != l.primary && err == nil
	}
	exited := func() bool { return !slices.ContainsFunc(l.bed.hosts, standbyRuns) }
	if !poll.Within(ctx, l.SyncLimit, time.Second, exited) {
		return fmt.Errorf("a standby still runs %v after hamgr unprotect", l.SyncLimit)
	}
	_, _ = l.newEvents(ctx) // They concern the protection that has ended.
	return nil
}

// Finish stops the client, and fails if it has seen a wrong response or the guest finds a wrong disk block.
func (l *LargeGuest) Finish(ctx context.Context) error {
	if r := l.client.Stop(); r.Error != "" {
		return fmt.Errorf("the client failed: %+v", r)
	}
	disks, err := l.bed.Disk(ctx, "/disk/check")
	if err == nil && disks.Bad > 0 {
		return fmt.Errorf("the guest found %d bad blocks: %s", disks.Bad, disks.Example)
	}
	return err
}
