package definition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/logs"
)

// This file decides when stored.go corrects a definition or a snapshot. A script may revert to a snapshot as soon as it
// exists, and libvirt has no event for that, so the directories with their metadata are watched.

// cleanRetry is the time until a failed correction is repeated, and between two searches if no directory can be watched.
const cleanRetry = 2 * time.Second

// maxCleanings limits how many definitions are examined at once, so that a search leaves libvirt's workers to failovers.
const maxCleanings = 4

// cleaning is the correction of one domain's definition, or of its snapshots.
type cleaning struct {
	domain    string
	snapshots bool
}

type cleaned struct {
	cleaning
	err error
}

// cleaner is the state of CleanStored. Each cleaning has a goroutine of its own, so that a hung QEMU delays no other.
type cleaner struct {
	host     *virt.Host
	events   <-chan virt.Event
	written  <-chan string // see watchSnapshots
	watchErr error         // why written reports nothing
	retry    <-chan time.Time
	searched bool // no event has been missed since the last successful search

	work     sync.WaitGroup
	results  chan cleaned
	slots    *semaphore.Weighted // see maxCleanings
	running  map[cleaning]bool   // true if it has been requested again since it began
	failed   map[cleaning]bool
	warnings logs.Throttle
}

// CleanStored keeps hamgr's additions out of the definitions and snapshots of all domains on a host, until ctx ends.
func CleanStored(ctx context.Context, h *virt.Host) {
	c := newCleaner(ctx, h)
	defer c.work.Wait()
	for c.searched = c.search(ctx, true); ctx.Err() == nil; {
		c.step(ctx)
	}
}

func newCleaner(ctx context.Context, h *virt.Host) *cleaner {
	written := make(chan string)
	c := &cleaner{
		host: h, events: h.Events(ctx, virt.EventDefined, virt.EventReconnected),
		written: written, retry: time.Tick(cleanRetry),
		results: make(chan cleaned), slots: semaphore.NewWeighted(maxCleanings),
		running: map[cleaning]bool{}, failed: map[cleaning]bool{},
	}
	if c.watchErr = watchSnapshots(ctx, &c.work, written); c.watchErr != nil {
		h.Log.Warn("cannot watch for new snapshots, so a revert may fail for a few seconds after each", "err", c.watchErr)
	}
	return c
}

// step waits for one event, and handles it.
func (c *cleaner) step(ctx context.Context) {
	select {
	case <-ctx.Done():
	case e := <-c.events:
		if e.Kind == virt.EventReconnected {
			c.searched = c.search(ctx, true)
		} else {
			c.start(ctx, cleaning{domain: e.Domain})
		}
	case name := <-c.written:
		if name == "" {
			c.searched = false
		} else {
			c.start(ctx, cleaning{name, true})
		}
	case r := <-c.results:
		c.finish(ctx, r)
	case <-c.retry:
		if !c.searched || c.watchErr != nil {
			c.searched = c.search(ctx, !c.searched)
		}
		for job := range c.failed {
			c.start(ctx, job)
		}
	}
}

// search starts to clean all snapshots, and all definitions if asked. It returns false if libvirt has not listed them.
func (c *cleaner) search(ctx context.Context, definitions bool) bool {
	list := func(filter libvirt.ConnectListAllDomainsFlags, snapshots bool) bool {
		names, err := virt.CollectDomains(ctx, c.host, filter, func(d *libvirt.Domain) (string, bool) {
			name, err := d.GetName()
			return name, err == nil
		})
		for _, name := range names {
			c.start(ctx, cleaning{name, snapshots})
		}
		return err == nil
	}
	return list(libvirt.CONNECT_LIST_DOMAINS_HAS_SNAPSHOT, true) &&
		(!definitions || list(libvirt.CONNECT_LIST_DOMAINS_PERSISTENT, false))
}

func (c *cleaner) start(ctx context.Context, job cleaning) {
	delete(c.failed, job)
	_, busy := c.running[job]
	if c.running[job] = busy; busy {
		return
	}
	c.work.Go(func() {
		select {
		case c.results <- cleaned{job, c.clean(ctx, job)}:
		case <-ctx.Done():
		}
	})
}

func (c *cleaner) clean(ctx context.Context, job cleaning) error {
	if job.snapshots {
		return CleanSnapshots(ctx, c.host, job.domain)
	}
	if err := c.slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.slots.Release(1)
	return cleanDefinition(ctx, c.host, job.domain)
}

func (c *cleaner) finish(ctx context.Context, r cleaned) {
	again := c.running[r.cleaning]
	delete(c.running, r.cleaning)
	switch {
	case again:
		c.start(ctx, r.cleaning)
	case r.err != nil && !errors.Is(r.err, virt.ErrNoDomain) && ctx.Err() == nil:
		c.failed[r.cleaning] = true
		if c.warnings.Allow(r.domain) {
			c.host.Log.Warn("could not check that the guest's definition and snapshots can be started; retrying",
				"domain", r.domain, "err", r.err)
		}
	}
}

// snapshotWatch is an inotify instance for snapshotDir and its subdirectories.
type snapshotWatch struct {
	file    *os.File
	domains map[uint32]string // by watch descriptor; the name is empty for snapshotDir itself
}

// watchSnapshots sends the name of a domain whenever libvirt begins to store one of its snapshots. libvirt answers no
// request about that domain until it has finished. An empty name means that events were lost.
func watchSnapshots(ctx context.Context, work *sync.WaitGroup, written chan<- string) error {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("start inotify: %w", err)
	}
	w := &snapshotWatch{os.NewFile(uintptr(fd), snapshotDir), map[uint32]string{}}
	if err := w.addAll(); err != nil {
		return errors.Join(err, w.file.Close())
	}

	context.AfterFunc(ctx, func() { w.file.Close() })
	work.Go(func() {
		for buffer := make([]byte, 16<<10); ; {
			n, err := w.file.Read(buffer)
			if err != nil {
				return
			}
			for _, name := range w.decode(buffer[:n]) {
				select {
				case written <- name:
				case <-ctx.Done():
				}
			}
		}
	})
	return nil
}

func (w *snapshotWatch) addAll() error {
	if err := w.add(""); err != nil {
		return err
	}
	entries, err := os.ReadDir(snapshotDir)
	for _, e := range entries {
		_ = w.add(e.Name()) // It may have been removed, or may be no directory.
	}
	return err
}

func (w *snapshotWatch) add(domain string) error {
	conn, err := w.file.SyscallConn()
	if err != nil {
		return err
	}
	dir, descriptor := filepath.Join(snapshotDir, domain), 0
	closed := conn.Control(func(fd uintptr) {
		descriptor, err = unix.InotifyAddWatch(int(fd), dir, unix.IN_CREATE|unix.IN_MOVED_TO|unix.IN_ONLYDIR)
	})
	if err := errors.Join(closed, err); err != nil {
		return fmt.Errorf("watch %s: %w", dir, err)
	}
	w.domains[uint32(descriptor)] = domain
	return nil
}

// decode returns the domains that some events concern, and starts to watch the directories of new ones.
func (w *snapshotWatch) decode(events []byte) (names []string) {
	for len(events) >= unix.SizeofInotifyEvent {
		descriptor, mask := binary.NativeEndian.Uint32(events), binary.NativeEndian.Uint32(events[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(events[12:]))
		name := w.domains[descriptor]
		switch {
		case mask&unix.IN_Q_OVERFLOW != 0:
			_ = w.addAll()
		case mask&unix.IN_IGNORED != 0:
			delete(w.domains, descriptor)
		case name == "":
			name = unix.ByteSliceToString(events[unix.SizeofInotifyEvent:end])
			_ = w.add(name)
		}
		names, events = append(names, name), events[end:]
	}
	return names
}
