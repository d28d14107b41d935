package backup

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Try test-starts a guest on this host, and returns the reason if that fails. It starts a standby, or a paused boot if
// g.Boot is set. The trial uses empty disks, copies nothing and leaves nothing behind, so existing copies of the
// guest's disks are not touched. A standby that already exists counts as success.
func (b *Backups) Try(ctx context.Context, g apiv1.GuestNeeds) error {
	ctx, end, err := b.beginTrial(ctx, g.Domain)
	if err != nil {
		return err
	}
	defer end()
	h := wire.Hello{Domain: g.Domain, DomainXML: g.XML, QEMUVersion: g.QEMUVersion, Disks: node.WireDisks(g.Disks)}
	dir := filepath.Join(b.node.DiskDir, diskstore.TrialDir)
	s := b.of(g.Domain)
	switch {
	case s != nil && (!g.Boot || time.Since(s.bootable) < bootableFor):
		return nil
	case s != nil:
		return s.tryBoot(ctx)
	case g.Boot:
		return b.startBoot(ctx, h, dir)
	}
	return try(dir, h, func(spec domainstandby.Spec) error {
		return domainstandby.Try(ctx, b.node.Libvirt, spec, g.Blocks)
	})
}

// try calls start with empty disks in dir, and removes the disks afterwards.
func try(dir string, h wire.Hello, start func(domainstandby.Spec) error) error {
	if _, err := storage.Remove(dir); err != nil { // left by an earlier process
		return err
	}
	disks, err := storage.CreateDisks(dir, "", h.Disks)
	if err != nil {
		return err
	}
	defer disks.Close() // this removes them
	if err := start(specOf(h, disks)); !errors.Is(err, virt.ErrBusy) {
		return err
	}
	return nil // the name is taken by the guest's previous copy, which is about to be terminated
}

// beginTrial waits until no other trial runs on this host. The returned context is cancelled if a real standby of the
// guest is started here.
func (b *Backups) beginTrial(ctx context.Context, name string) (trial context.Context, end func(), err error) {
	select {
	case b.trial <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	trial, cancel := context.WithCancel(ctx)
	release, err := b.reserve(trial, name, cancel)
	if err != nil {
		cancel()
		<-b.trial
		return nil, nil, err
	}
	return trial, func() {
		release()
		cancel()
		<-b.trial
	}, nil
}

// start is the reservation of a standby that is being started.
type start struct {
	over   chan struct{} // closed when the reservation is released
	cancel func()        // set only for a trial, which other starts cancel
}

// reserve waits until no other standby of a guest is being started here, and cancels a trial that is in the way. A
// trial passes its own cancel function.
func (b *Backups) reserve(ctx context.Context, name string, cancel func()) (release func(), err error) {
	ctx, stop := context.WithTimeout(ctx, standbyTimeout)
	defer stop()
	for {
		b.mu.Lock()
		other := b.starting[name]
		if other == nil {
			mine := &start{make(chan struct{}), cancel}
			b.starting[name] = mine
			b.mu.Unlock()
			return func() {
				b.mu.Lock()
				defer b.mu.Unlock()
				delete(b.starting, name)
				close(mine.over)
			}, nil
		}
		b.mu.Unlock()
		if other.cancel != nil {
			other.cancel()
		}
		select {
		case <-other.over:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// bootableFor is how long a successful trial boot is cached. A failure is not cached, because an operator may fix its
// cause at any time.
const bootableFor = 110 * time.Second

// tryBoot test-starts the guest of a replica in restart mode, with the guest's current definition.
func (s *standby) tryBoot(ctx context.Context) error {
	err := s.set.startBoot(ctx, s.now(), filepath.Join(s.diskDir(), diskstore.TrialDir))
	if err == nil {
		s.bootable = time.Now()
	}
	return err
}

// startBoot starts a paused guest from empty disks in dir, and terminates it.
func (b *Backups) startBoot(ctx context.Context, h wire.Hello, dir string) error {
	return try(dir, h, func(spec domainstandby.Spec) error { return domainstandby.TryBoot(ctx, b.node.Libvirt, spec) })
}
