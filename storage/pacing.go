package storage

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/internal/backlog"
	"github.com/hamgr/hamgr/storage/wire"
)

// A commit only puts its writes into the page cache, and a failover has to flush them. This file keeps that flush short.
// It flushes each disk when package backlog says so, and turns the disk's credit into grants for the primary.

const (
	// The grants are recomputed at one of these intervals, and whenever an eighth of one has been used.
	tightInterval, flushingInterval, dirtyInterval = 20 * time.Millisecond, 250 * time.Millisecond, time.Second

	// stallCheck is how long a flush runs before the device is asked whether it is stalled.
	stallCheck = 250 * time.Millisecond

	// longStall is when a stalled device stops limiting its guests. Until then it keeps the speed that it has shown, or
	// a pause of two seconds would leave a backlog of minutes.
	longStall = 10 * time.Second

	// maxInitialWrites limits a grant before the first commit. Those writes are applied as they arrive, so the ones that
	// have to wait for the device would pile up in the connection. Once that has happened, maxPrefetches applies.
	maxInitialWrites = 512

	// unlimited is a credit that no guest can use up between two grants.
	unlimited = 1 << 50
)

// devices holds the backlog of each file system on which a copy is paced.
var devices = deviceTable{known: map[FileSystem]*sharedDevice{}}

type deviceTable struct {
	mu    sync.Mutex
	known map[FileSystem]*sharedDevice
}

type sharedDevice struct {
	backlog.Device
	users int
}

// open returns an account on a file system. Its speed is forgotten with the last account, because another device may
// get its number.
func (t *deviceTable) open(on FileSystem) (account *backlog.Account, closeAccount func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	device := t.known[on]
	if device == nil {
		device = &sharedDevice{}
		t.known[on] = device
	}
	device.users++
	account = device.Open()

	return account, func() {
		account.Close()
		t.mu.Lock()
		defer t.mu.Unlock()
		if device.users--; device.users == 0 {
			delete(t.known, on)
		}
	}
}

// pacer is the state of Disks.Pace.
type pacer struct {
	d        *Disks
	accounts []*backlog.Account // one for each disk
	stalled  func(path string) bool
	changed  chan struct{} // the grants or the flushes need attention
	flushes  sync.WaitGroup
	reads    prefetcher

	mu      sync.Mutex   // guards what follows; never held during I/O
	applied []wire.Quota // for each disk, the writes that are in the page cache
	review  []wire.Quota // the amounts at which the grants are recomputed

	committed atomic.Bool // the first commit is done
}

// Pace makes the writes that arrive from now on wait for their reads in parallel, and returns a function that limits
// their backlog until its context ends. Call it before the first write, and close the disks only after run has returned.
//
// run flushes the disks when that is due, and calls grant whenever the writer's credit has changed. It returns after
// an error of grant. stalled reports whether the device with an image has stopped working. After longStall,
// such a device limits nothing, because slowing the guest would not help it.
func (d *Disks) Pace(stalled func(path string) bool) (run func(ctx context.Context, grant func([]wire.Grant) error)) {
	p := &pacer{
		d: d, stalled: stalled, changed: make(chan struct{}, 1),
		applied: make([]wire.Quota, len(d.disks)), review: make([]wire.Quota, len(d.disks)),
	}
	p.reads.changed = p.changed

	d.mu.Lock()
	defer d.mu.Unlock()
	var closers []func()
	for _, f := range d.files {
		account, closeAccount := devices.open(f.fileSystem())
		p.accounts, closers = append(p.accounts, account), append(closers, closeAccount)
	}
	d.pacer = p

	return func(ctx context.Context, grant func([]wire.Grant) error) {
		p.run(ctx, grant)
		p.flushes.Wait()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.pacer = nil
		for _, closeAccount := range closers {
			closeAccount()
		}
	}
}

func (p *pacer) run(ctx context.Context, grant func([]wire.Grant) error) {
	var last []wire.Grant
	for {
		grants, next := p.step(time.Now())
		if !slices.Equal(grants, last) && grant(grants) != nil {
			return
		}
		last = grants

		var due <-chan time.Time
		if next > 0 {
			due = time.After(next)
		}
		select {
		case <-ctx.Done():
			return
		case <-p.changed:
		case <-due:
		}
	}
}

// step starts the flushes that are due. It returns the grants, and the time until the next step, or 0 if only a write
// can change anything.
func (p *pacer) step(now time.Time) (grants []wire.Grant, next time.Duration) {
	within := func(d time.Duration) {
		if next == 0 || d < next {
			next = d
		}
	}
	for i, account := range p.accounts {
		if account.BeginFlush(now) {
			p.flushes.Go(func() { p.flush(i) })
		}

		took, flushing := account.Flushing(now)
		stalled := took >= stallCheck && p.stalled(p.d.Path(i))
		if stalled {
			account.Excuse(now)
		}

		granted, tight := p.grant(i, now, stalled && took >= longStall)
		grants = append(grants, granted)
		switch {
		case tight:
			within(tightInterval)
		case flushing:
			within(flushingInterval)
		case !account.Idle():
			within(dirtyInterval)
		}
	}
	return grants, next
}

// grant returns the grant for a disk, and whether its credit is short.
func (p *pacer) grant(disk int, now time.Time, stalled bool) (g wire.Grant, tight bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	credit := p.accounts[disk].Credit(now)
	switch {
	case stalled:
		credit.Guest, credit.Tight = backlog.Load{Extents: unlimited, Bytes: unlimited}, false
	case p.reads.behind():
		credit.Guest.Extents, credit.Bulk.Extents = min(credit.Guest.Extents, 0), min(credit.Bulk.Extents, 0)
	case !p.committed.Load():
		most := float64(maxInitialWrites)
		if p.reads.needed.Load() {
			most = maxPrefetches
		}
		credit.Guest.Extents, credit.Bulk.Extents = min(credit.Guest.Extents, most), min(credit.Bulk.Extents, most/2)
	}

	after := func(l backlog.Load, part float64) wire.Quota {
		return wire.Quota{
			Writes: uint64(max(0, int64(p.applied[disk].Writes)+int64(l.Extents*part))),
			Bytes:  uint64(max(0, int64(p.applied[disk].Bytes)+int64(l.Bytes*part))),
		}
	}
	p.review[disk] = after(credit.Guest, 1.0/8)
	return wire.Grant{Guest: after(credit.Guest, 1), Bulk: after(credit.Bulk, 1)}, credit.Tight
}

// record adds the writes of a payload to the backlog, once they are in the page cache. p may be nil.
func (p *pacer) record(payload []byte) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now, news := time.Now(), false
	_ = wire.ParseDisk(payload, func(w wire.DiskWrite) error { // The payload has been checked.
		account := p.accounts[w.Disk]
		if w.Data == nil {
			news = account.Punch(now) || news
		} else {
			news = account.Write(now, w.Offset, w.Length) || news
		}
		p.applied[w.Disk].Add(w)
		news = news || !p.applied[w.Disk].Below(p.review[w.Disk])
		return nil
	})
	if news {
		wait.Notify(p.changed)
	}
}

// recordLocal adds a write to the backlog that this host has supplied itself. p may be nil.
func (p *pacer) recordLocal(disk int, offset, length uint64) {
	if p != nil {
		p.accounts[disk].Write(time.Now(), offset, length)
		wait.Notify(p.changed)
	}
}

// noteCommit lifts the limit of the initial copy. p may be nil.
func (p *pacer) noteCommit() {
	if p != nil && !p.committed.Swap(true) {
		wait.Notify(p.changed)
	}
}

func (p *pacer) flush(disk int) {
	p.d.flushBacklog(disk)
	p.accounts[disk].EndFlush(time.Now())
	wait.Notify(p.changed)
}

// flushBacklog flushes one disk. Unlike Flush it records nothing, so it also works before the first commit. An error
// fails the copy.
func (d *Disks) flushBacklog(disk int) {
	d.mu.Lock()
	var files []*diskFile
	if !d.ended && !d.baseUnchanged() {
		files = append(files, d.files[disk])
	}
	if !d.ended && d.staging != nil {
		files = append(files, d.staging.files[disk])
	}
	copied := d.copied
	d.mu.Unlock()

	for _, f := range files {
		flush := f.syncBeside
		if f.table != nil && copied { // A failover would have to store the changed tables too.
			flush = func() error { return d.syncTable(f) }
		}
		err := flush()
		if _, failed := errors.AsType[unix.Errno](err); failed { // Otherwise a merge has closed its overlay.
			d.mu.Lock()
			if !d.kept { // The promotion has seen the same error, and has reported it.
				_ = d.failWrite(err) // Check reports it.
			}
			d.mu.Unlock()
		}
	}
}

// syncTable flushes an overlay with its table, unless a guest may be running from it.
func (d *Disks) syncTable(f *diskFile) error {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	d.mu.Lock()
	ended := d.ended
	d.mu.Unlock()
	if ended {
		return nil
	}
	if err := f.sync(); err != nil {
		return d.Fail(err) // The next holder of d.syncing would not see the error again.
	}
	return nil
}

// syncBeside flushes the data through the polling descriptor. It therefore takes no error away from sync, and may
// overlap with it.
func (f *diskFile) syncBeside() error {
	if mutant.Is(mutant.SkipFlush) {
		return nil
	}
	err := control(f.poll, "flush", unix.Fdatasync)
	if mutant.Is(mutant.IgnoreFlushError) {
		return nil
	}
	return err
}
