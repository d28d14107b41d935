package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/storage/wire"
)

// maxStaged is how much of disk writes may wait for their commit, bytes.
const maxStaged = 256 << 20

// Disks are the copies of all writable disks of a guest: sparse files, raw or overlays. Safe for concurrent use.
//
// What the guest writes until the first commit goes straight into the files: nothing can be restored
// before that. Later it waits in memory until its epoch is committed.
type Disks struct {
	dir     string
	disks   []wire.Disk
	session string

	mu        sync.Mutex // guards what follows, and what is written into the files
	files     []*diskFile
	mark      *os.File              // replicaMark; nil: the guest has no disks
	whole     bool                  // the mark says of which commit the files are
	noted     note                  // in the mark
	epochs    map[uint64]*diskEpoch // not committed yet
	staged    int                   // bytes of all of them
	committed uint64                // epoch; 0: none
	copied    bool                  // the first commit has been asked for
	broken    error                 // a commit that was applied in part
	ended     bool                  // frozen or discarded: nothing is written any more
	kept      bool                  // the files are a guest's
	older     *older                // until the first commit; nil: there are none
	later     *later                // what is not in the files yet; nil: they have all
	snapshots []*Snapshot
	late      [][]byte // of the mistake LoseCommittedWrites
}

// diskEpoch is what the guest has written in one epoch.
type diskEpoch struct {
	frames   [][]byte // payloads of DISK frames
	writes   uint64   // that have arrived
	expected uint64
	ended    bool // expected is known
}

// CreateDisks makes dir, and in it an empty file for each disk; for a guest without disks it makes nothing.
// The files of an earlier replica are replaced; those of a guest are not touched, and are an error.
func CreateDisks(dir, session string, disks []wire.Disk) (*Disks, error) {
	d := newDisks(dir, session, disks)
	if len(disks) == 0 {
		return d, nil
	}
	if _, err := os.Lstat(d.Path(0)); err == nil && !IsReplica(dir) {
		return nil, fmt.Errorf("storage: %s has the disks of a guest that ran on this host; if it runs elsewhere now, remove this directory: %w", dir, fs.ErrExist)
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU has a user of its own, and has to pass
		return nil, fmt.Errorf("storage: disks: %w", err)
	}
	var err error
	if d.mark, err = os.OpenFile(filepath.Join(dir, replicaMark), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("storage: disks: %w", err), d.Close())
	}
	for i, disk := range disks {
		if disk.Target != filepath.Base(disk.Target) || disk.Target == "." || disk.Target == ".." {
			return nil, errors.Join(fmt.Errorf("storage: %q is no name of a disk", disk.Target), d.Close())
		}
		f, err := newDiskFile(d.Path(i), disk)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("storage: disk %s of %d MiB: %w", disk.Target, disk.Size>>20, err), d.Close())
		}
		d.files = append(d.files, f)
	}
	return d, nil
}

func newDisks(dir, session string, disks []wire.Disk) *Disks {
	return &Disks{dir: dir, session: session, disks: disks, epochs: map[uint64]*diskEpoch{}}
}

// Path is the file of a disk, which QEMU opens.
func (d *Disks) Path(i int) string { return filepath.Join(d.dir, d.disks[i].Target+"."+d.Format(i)) }

// Format is that file's, in QEMU's words.
func (d *Disks) Format(i int) string {
	if d.disks[i].Backing != nil {
		return "qcow2"
	}
	return "raw"
}

// Add takes the payload of a DISK frame, which stays the caller's. An error leaves the last commit as
// it is, and this epoch incomplete.
func (d *Disks) Add(epoch uint64, payload []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		return fmt.Errorf("%w: a disk write of epoch %d", ErrStale, epoch)
	}
	if d.copied && epoch <= d.committed {
		return fmt.Errorf("%w: a disk write of epoch %d came after its commit", ErrIncomplete, epoch)
	}
	writes, err := d.count(payload)
	if err != nil {
		return err
	}
	e := d.epoch(epoch)
	e.writes += writes
	if !d.copied && epoch <= 1 || mutant.Is(mutant.ApplyOpenEpoch) {
		if d.makeRoom(len(payload)); d.later == nil { // else it does not go into these files
			if err := d.reserve(payload); err != nil {
				return err
			}
		}
		return d.apply(payload)
	}
	if d.staged+len(payload) > maxStaged {
		return fmt.Errorf("storage: more than %d MiB of disk writes wait for a commit", maxStaged>>20)
	}
	if err := d.reserve(payload); err != nil {
		return err
	}
	d.staged += len(payload)
	e.frames = append(e.frames, bytes.Clone(payload))
	return nil
}

// reserve finds room for writes where there is not plenty: that takes longer than the writes.
func (d *Disks) reserve(payload []byte) error {
	before, err := roomIn(d.dir)
	if err != nil || before > plenty {
		return err
	}
	if err := wire.ParseDisk(payload, func(w wire.DiskWrite) error { return d.files[w.Disk].reserve(w) }); err != nil {
		return err
	}
	if after, err := roomIn(d.dir); err != nil || after < 0 && after < before {
		return errors.Join(err, fmt.Errorf("storage: %w: what is left in %s belongs to the host", unix.ENOSPC, d.dir))
	}
	return nil
}

func (d *Disks) epoch(epoch uint64) *diskEpoch {
	if d.epochs[epoch] == nil {
		d.epochs[epoch] = &diskEpoch{}
	}
	return d.epochs[epoch]
}

// count checks the writes of a payload.
func (d *Disks) count(payload []byte) (n uint64, err error) {
	err = wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		n++
		if w.Disk >= len(d.disks) {
			return fmt.Errorf("%w: there is no disk %d", wire.ErrCorrupt, w.Disk)
		}
		switch disk := d.disks[w.Disk]; {
		case w.Offset > disk.Size || w.Length > disk.Size-w.Offset:
			return fmt.Errorf("%w: %d bytes at %d are beyond the end of disk %s", wire.ErrCorrupt, w.Length, w.Offset, disk.Target)
		case disk.Backing != nil && (w.Offset%sector != 0 || w.Length%sector != 0):
			return fmt.Errorf("%w: %d bytes at %d of disk %s are no whole sectors", wire.ErrCorrupt, w.Length, w.Offset, disk.Target)
		}
		return nil
	})
	return n, err
}

func (d *Disks) apply(payload []byte) error {
	return wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		if d.older != nil {
			d.older.touch(w)
		}
		return d.put(w)
	})
}

// Expect says how many writes belong to an epoch. Without it an epoch is not committed.
func (d *Disks) Expect(epoch, writes uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.epoch(epoch)
	e.expected, e.ended = writes, true
}

// Commit puts the writes of an epoch into the files, in the order in which they came. Epochs without writes may be left out, and the last
// one may be committed again, which changes nothing. ErrIncomplete and ErrStale mean that the files are as they were.
func (d *Disks) Commit(epoch uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		return fmt.Errorf("%w: the disks at epoch %d", ErrStale, epoch)
	}
	if d.copied && epoch == d.committed {
		delete(d.epochs, epoch)
		return nil
	}
	if d.broken != nil {
		return d.broken
	}
	e := d.epoch(epoch)
	if epoch <= d.committed || !e.ended || e.writes != e.expected || d.hasBefore(epoch) {
		return fmt.Errorf("%w: epoch %d after %d has %d of %d disk writes", ErrIncomplete, epoch, d.committed, e.writes, e.expected)
	}
	d.copied = true
	d.forgetOlder()
	if mutant.Is(mutant.LoseCommittedWrites) {
		e.frames, d.late = d.late, e.frames
	}
	d.saveForSnapshots(e.frames)
	for _, p := range e.frames {
		if d.broken = d.apply(p); d.broken != nil {
			d.spoil()
			return d.broken
		}
		d.staged -= len(p)
	}
	delete(d.epochs, epoch)
	d.committed = epoch
	d.moveLater()
	d.note(epoch)
	for _, f := range d.files {
		f.writeBack()
	}
	return nil
}

// Committed is the last epoch that was committed. Errors: ErrEmpty, ErrBroken.
func (d *Disks) Committed() (epoch uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.copied {
		return 0, fmt.Errorf("%w of the disks", ErrEmpty)
	}
	if d.broken != nil {
		return 0, fmt.Errorf("%w: %w", ErrBroken, d.broken)
	}
	return d.committed, nil
}

// hasBefore says that something was written in an earlier epoch that is not committed.
func (d *Disks) hasBefore(epoch uint64) bool {
	for earlier := range d.epochs {
		if earlier < epoch && earlier > 0 {
			return true
		}
	}
	return false
}

// Freeze forgets what is not committed, and returns when the files have all that is. Nothing is written any more from now on, whatever the
// generation: the guest runs from these files, or from others.
func (d *Disks) Freeze(uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end()
	return d.finish()
}

func (d *Disks) end() {
	d.ended, d.epochs, d.staged = true, map[uint64]*diskEpoch{}, 0
	for _, s := range d.snapshots {
		s.end(ErrReplicaEnded)
	}
	d.snapshots = nil
}

// replicaMark is a file beside images that nobody has run from. Without it they are a guest's: so no error
// can make a guest's disks pass for what may be removed.
const replicaMark = "replica"

// IsReplica says that no guest has run from the images in dir: they may be removed.
func IsReplica(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, replicaMark))
	return err == nil
}

// Keep goes before a guest runs from the files: Close leaves them alone from now on, and so does a
// hamgr that is started again. It does not wait for the disk.
func (d *Disks) Keep() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.kept = true
	if d.mark != nil {
		d.mark.Truncate(0) // the guest writes to them now, of which no session knows
	}
	if err := os.Remove(filepath.Join(d.dir, replicaMark)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("storage: the disks still pass for a replica's: %w", err)
	}
	return nil
}

// Sync makes durable that the files are a guest's, and then the files. The guest may run meanwhile, and Close may have
// been called.
func (d *Disks) Sync() error {
	if err := errors.Join(d.Keep(), durable.SyncDir(d.dir), durable.SyncDir(filepath.Dir(d.dir))); err != nil {
		return err
	}
	for i := range d.disks {
		if err := syncFile(d.Path(i)); err != nil {
			return fmt.Errorf("storage: disk %s is not durable: %w", d.disks[i].Target, err)
		}
	}
	return nil
}

// Spoil has no later session go on with the files. They stay all the same: they may be the last copy.
func (d *Disks) Spoil() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.spoil()
}

// Close ends the copies. They stay if they are a guest's, or whole: see ReopenDisks.
func (d *Disks) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.close()
}

// Discard ends the copies and removes them, unless they are a guest's.
func (d *Disks) Discard() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.whole = false
	return d.close()
}

func (d *Disks) forgetOlder() {
	if d.older != nil {
		d.older.close()
		d.older = nil
	}
}

func (d *Disks) close() error {
	d.end()
	d.forgetOlder()
	d.closeLater()
	for _, f := range d.files {
		f.Close()
	}
	if d.mark != nil {
		d.mark.Close()
	}
	d.files, d.mark = nil, nil
	if d.kept || d.whole {
		return nil
	}
	_, err := Remove(d.dir)
	return err
}
