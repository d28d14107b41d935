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

// Try says why a standby of a guest does not start here, or why the guest could not be booted here now, if that is what its host needs; nil: it does, or
// there is one. Nothing of the guest is copied, and nothing stays. The copies of its disks that are here are not touched.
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
	return try(dir, h, func(spec domainstandby.Spec) error { return domainstandby.Try(ctx, b.node.Libvirt, spec, g.Blocks) })
}

// try starts a guest from empty disks in dir, and ends it.
func try(dir string, h wire.Hello, start func(domainstandby.Spec) error) error {
	if _, err := storage.Remove(dir); err != nil { // an earlier process may have left one
		return err
	}
	disks, err := storage.CreateDisks(dir, "", h.Disks)
	if err != nil {
		return err
	}
	defer disks.Close() // which removes them
	if err := start(specOf(h, disks)); !errors.Is(err, virt.ErrBusy) {
		return err
	}
	return nil // it is the guest's former copy, which is about to end
}

// beginTrial waits until no other trial runs on this host. The context of the trial ends when somebody starts the guest here in earnest.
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
	return trial, func() { release(); cancel(); <-b.trial }, nil
}

// start is a standby that is being started.
type start struct {
	over   chan struct{}
	cancel func() // of a trial, which others do not wait for
}

// reserve waits until nobody else starts a standby of a guest here, and ends a trial.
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

// bootableFor is for how long a trial that went well counts. After one that failed, people may have mended what is missing.
const bootableFor = 110 * time.Second

func (s *standby) tryBoot(ctx context.Context) error {
	err := s.set.startBoot(ctx, s.now(), filepath.Join(s.diskDir(), diskstore.TrialDir))
	if err == nil {
		s.bootable = time.Now()
	}
	return err
}

// startBoot starts a guest from empty disks in dir, paused, and ends it.
func (b *Backups) startBoot(ctx context.Context, h wire.Hello, dir string) error {
	return try(dir, h, func(spec domainstandby.Spec) error { return domainstandby.TryBoot(ctx, b.node.Libvirt, spec) })
}
