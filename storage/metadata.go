package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file reads and writes the metadata of a copy. The mark is rewritten at every commit without a flush, so it is
// trusted after a reboot only if it was sealed.

// The metadata files of a copy. Two rules keep them true: flush data before recording a claim about it, and durably
// withdraw a claim before changing the data.
const (
	// replicaMark exists while no guest has run from the images. It is empty until the first commit, and then holds a
	// note. Images without it are a primary copy.
	replicaMark = "replica"
	// promotedMark is the mark after promotion. It is renamed, not removed, so that demotion needs no free space.
	promotedMark = replicaMark + ".promoted"
	// failedName exists once a write or flush has failed. Creating it needs no data block, so it usually succeeds on a
	// device that fails. It contains the cause if the device accepts that too.
	failedName = replicaMark + ".failed"
	// flushedName holds a flushRecord.
	flushedName = "flushed"
	// helloName holds the wire.Hello of the session that wrote the images, which is needed to boot them.
	helloName = "hello"
)

// markSize is the fixed length of a mark. The mark is overwritten in place without a flush, and a change of its length
// could reach the device separately from its content.
const markSize = 512

// note is the content of the mark: the images contain every write up to a commit, and possibly some later ones.
type note struct {
	wire.Moment
	// Boot identifies the kernel whose page cache may hold a part of the images.
	Boot string `json:"boot"`
	// Later replaces Boot while a part of the data is in staging overlays, which older versions do not know.
	Later string `json:"later,omitempty"`
	// Sealed means that the images were flushed and have not been written since.
	Sealed bool `json:"sealed,omitempty"`
	// Unpinned means that hamgr may have touched the sealed images in pools since their versions were recorded.
	Unpinned bool `json:"unpinned,omitempty"`
	// Partial means that a resync is changing the images in place. It can be resumed, but they cannot be booted.
	Partial bool `json:"partial,omitempty"`
	// Base describes the images without the staging overlays, as long as the merge has not changed them.
	Base *note `json:"base,omitempty"`
}

// fits reports whether the note is still true: the host has not rebooted since, or had nothing to lose.
func (n note) fits() bool { return n.Sealed || n.Boot+n.Later != "" && n.Boot+n.Later == BootID() }

// flushRecord states that every write that a session acknowledged before a time is on the device.
type flushRecord struct {
	Session string    `json:"session"`
	Until   time.Time `json:"until"`
	Tables  bool      `json:"tables,omitempty"` // the flushedTable of each overlay is current

	Images []FileVersion `json:"images,omitempty"` // those in pools; see poolversion.go
}

func flushRecordIn(dir string) durable.Record[flushRecord] {
	return durable.Record[flushRecord](filepath.Join(dir, flushedName))
}

// BootID returns an identifier that changes each time the host boots. It is empty if it cannot be read, and only
// sealed copies count as clean then.
var BootID = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(text))
})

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
	d.marking.Lock()
	d.mu.Unlock()
	err := n.writeTo(mark)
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
	if err := n.writeTo(d.mark); err != nil {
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

// withdrawClaims turns a copy into an unfinished replica, before its images are replaced or removed.
func withdrawClaims(dir string) error {
	for _, name := range []string{helloName + stagingSuffix, helloName, flushedName} {
		if err := durable.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	mark, err := os.OpenFile(filepath.Join(dir, replicaMark), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if isFull(err) && Inspect(dir).Role == RolePrimary { // A full disk must not prevent a deletion.
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(mark.Sync(), mark.Close(), durable.SyncDir(dir)) // Images without a mark pass for a primary copy.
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
