package storage

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// markSize is the fixed length of a mark. The mark is overwritten in place without a flush, and a change of its length
// could reach the device separately from its content.
const markSize = 512

// noteCommit records a commit in the mark, without a flush. If only the epoch changes, the mark is still true, and the
// write is left to catchUpMark.
func (d *Disks) noteCommit(epoch uint64) error {
	n := note{Moment: wire.Moment{Session: d.session, Epoch: epoch}, Boot: BootID()}
	if d.staging != nil {
		n.Boot, n.Later, n.Base = "", n.Boot, d.staging.base
	}
	d.until = time.Now()
	advanced := d.noted
	advanced.Epoch = epoch
	if d.whole && advanced == n {
		d.noted, d.markBehind = n, true
		return nil
	}
	return d.writeMark(n)
}

// catchUpMark writes the epoch of the last commit to the mark. Even a write without a flush can wait for a stalled
// device, so it holds no lock that a failover needs.
func (d *Disks) catchUpMark() error {
	d.mu.Lock()
	mark, n := d.mark, d.dated(d.noted)
	due := d.markBehind && mark != nil && !d.ended
	d.markBehind = false
	if !due {
		d.mu.Unlock()
		return nil
	}
	files := d.allFiles()
	d.marking.Lock()
	d.mu.Unlock()
	err := n.writeWithVersions(mark, files)
	d.marking.Unlock()
	if err != nil {
		return d.Fail(err)
	}
	return nil
}

// dated returns n with the time of the last commit. The caller holds d.mu.
func (d *Disks) dated(n note) note {
	n.Changed = d.needsChecksums || n.Changed
	if !d.until.IsZero() {
		n.Until = d.until.UnixNano()
	}
	return n
}

// writeWithVersions records the versions of the files, and then the note. An unclean copy keeps its old versions, which
// still show the change if a power cut loses the note. The caller holds Disks.marking.
func (n note) writeWithVersions(mark *os.File, files []*diskFile) error {
	n.Versioned = n.fits()
	for i := 0; i < len(files) && n.Versioned; i++ {
		if files[i].recordVersion(mark) != nil { // A full XFS cannot even remove the outdated one.
			n.Versioned, n.Changed = false, true
		}
	}
	return n.writeTo(mark)
}

// recordTimes accounts for the times that hamgr has given the images in pools since the last mark, for example by
// reserving space. It needs no flush, because a wrong time costs only the bitmap resync. The caller
// holds d.mu.
func (d *Disks) recordTimes() error {
	intact := d.broken == nil || IsUnmounted(d.broken)
	if !d.whole || d.kept || !intact || !d.usesPool() {
		return nil
	}
	return d.writeMark(d.noted)
}

func (d *Disks) usesPool() bool {
	return slices.ContainsFunc(d.files, func(f *diskFile) bool { return f.pool != "" })
}

// unpin durably allows a resync to give sealed images in pools later times.
func (d *Disks) unpin() error {
	n := d.noted
	if !n.Sealed || !d.usesPool() {
		return nil
	}
	n.Unpinned = true
	return d.syncMark(n)
}

func (n note) writeTo(mark *os.File) error {
	text, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("encode %s: %w", mark.Name(), err)
	}
	padding := bytes.Repeat([]byte{' '}, max(0, markSize-len(text)))
	_, err = mark.WriteAt(append(text, padding...), 0)
	return err
}

func (d *Disks) writeMark(n note) error {
	if d.mark == nil {
		return nil
	}
	d.marking.Lock()
	defer d.marking.Unlock()
	if err := d.dated(n).writeWithVersions(d.mark, d.allFiles()); err != nil {
		return err
	}
	d.whole, d.noted = true, n
	return nil
}

// syncMark is writeMark with a flush.
func (d *Disks) syncMark(n note) error {
	if err := d.writeMark(n); err != nil || d.mark == nil {
		return err
	}
	return d.mark.Sync()
}

// beforeChange durably withdraws those claims of the mark that a write to the images would make false.
func (d *Disks) beforeChange() error {
	n := d.noted
	partial := !d.copied
	stillTrue := !n.Sealed && n.Partial == partial
	if !d.whole || d.baseUnchanged() || stillTrue {
		return nil
	}
	if n.Sealed {
		n.Sealed, n.Unpinned, n.Boot = false, false, BootID()
	}
	n.Partial = partial
	if err := d.syncMark(n); err != nil {
		return d.fail(err)
	}
	return nil
}

// Reached records that a seed has every write up to m. The claim holds until this host reboots.
func (d *Disks) Reached(m wire.Moment) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.check(); err != nil {
		return err
	}
	d.endComparison()
	d.space.Load().fulfil(PrioritySeed)
	return d.writeMark(note{Moment: m, Boot: BootID(), Partial: true})
}
