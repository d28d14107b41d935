package storage

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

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
	mark, n := d.mark, d.noted
	due := d.markBehind && mark != nil && !d.ended
	d.markBehind = false
	if !due {
		d.mu.Unlock()
		return nil
	}
	found, open := d.filesToStamp(n)
	d.marking.Lock()
	d.mu.Unlock()
	err := n.stamped(found, open).writeTo(mark)
	d.marking.Unlock()
	if err != nil {
		return d.Fail(err)
	}
	return nil
}

func (n note) writeTo(mark *os.File) error {
	text, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("encode %s: %w", mark.Name(), err)
	}
	if len(text) > markSize && n.Stamp.Each != "" {
		n.Stamp.Each = ""
		return n.writeTo(mark)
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
	if err := n.stamped(d.filesToStamp(n)).writeTo(d.mark); err != nil {
		return err
	}
	d.whole, d.noted = true, n
	return nil
}

// syncMark is rewriteMark with a flush.
func (d *Disks) syncMark(n note) error {
	if err := d.rewriteMark(n); err != nil || d.mark == nil {
		return err
	}
	return d.mark.Sync()
}

// rewriteMark changes the mark. It preserves the modification time, which tells how recent the copy is.
func (d *Disks) rewriteMark(n note) error {
	if err := d.writeMark(n); err != nil || d.mark == nil {
		return err
	}
	if !d.until.IsZero() {
		at := unix.NsecToTimeval(d.until.UnixNano())
		setTimes := func(fd int) error { return unix.Futimes(fd, []unix.Timeval{at, at}) }
		if err := control(d.mark, "set the time of", setTimes); err != nil {
			return err
		}
	}
	return nil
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
