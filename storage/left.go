package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// A session that ends leaves its copies of the disks for a while. When the guest has gone on where it was, the
// next session sends only what was written since, and that may be a little.

// note is what replicaMark says of the files beside it: they have all that was written until a moment. Of what
// came later they may have a part.
type note struct {
	wire.Moment
	Boot string `json:"boot"` // of the kernel that has the files in its memory, in part
	// Later is the same, instead of Boot, while a part of what the files have is in others beside them: an older hamgr must not take them for whole.
	Later string `json:"later,omitempty"`

	Sealed bool `json:"sealed,omitempty"` // the files were flushed, and nothing was written since
}

// fits says that the files are as they were noted: their host has not booted since, or could lose nothing of them.
func (n note) fits() bool { return n.Sealed || n.Boot+n.Later != "" && n.Boot+n.Later == BootID() }

// Seal ends the copies of a guest that is off, and flushes them. The next session continues with them even after a boot of this host.
func (d *Disks) Seal() error {
	if err := d.Freeze(0); err != nil {
		return err
	}
	if done, err := d.Flush(); !done {
		return errors.Join(ErrIncomplete, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.seal(true)
}

func (d *Disks) seal(sealed bool) error {
	n := d.noted
	n.Sealed, n.Boot = sealed, BootID()
	if err := d.write(n); err != nil {
		return err
	}
	return errors.Join(syncFile(filepath.Join(d.dir, replicaMark)), durable.SyncDir(filepath.Dir(d.dir)))
}

// note is of the last commit. Without it the one before counts, which is true as well.
func (d *Disks) note(epoch uint64) {
	n := note{Moment: wire.Moment{Session: d.session, Epoch: epoch}, Boot: BootID()}
	if d.later != nil {
		n.Boot, n.Later = "", n.Boot
	}
	_ = d.write(n)
}

// spoil leaves a note that no primary knows.
func (d *Disks) spoil() {
	if d.whole {
		_ = d.write(note{Moment: wire.Moment{Epoch: d.committed}})
	}
}

func (d *Disks) write(n note) error {
	if d.mark == nil || d.kept {
		return nil
	}
	text, err := json.Marshal(n)
	if err == nil {
		_, err = d.mark.WriteAt(text, 0) // what is left of a longer one is not read
	}
	if err == nil {
		d.whole, d.noted = true, n
	}
	return err
}

func noteIn(dir string) (n note, err error) {
	f, err := os.Open(filepath.Join(dir, replicaMark))
	if err != nil {
		return n, err
	}
	defer f.Close()
	err = json.NewDecoder(f).Decode(&n)
	return n, err
}

// IsWhole says that the replica in dir has had a commit.
func IsWhole(dir string) bool {
	_, err := noteIn(dir)
	return err == nil
}

// Return is for a guest that was to run from the files and has ended at once: they pass for a replica's again, as they were noted.
func (d *Disks) Return() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.kept || d.mark == nil {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(d.dir, replicaMark), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	d.mark.Close()
	d.mark, d.kept = f, false
	return d.write(d.noted)
}

// IsOf says that the disks in dir are whole, and as they were when a session had its last commit.
func IsOf(dir, session string) bool {
	n, err := noteIn(dir)
	return err == nil && session != "" && n.Session == session && n.fits()
}

// BootID is another one each time that the host starts: its disks may lack then what it had in memory only.
var BootID = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, no copy is of use later
	return strings.TrimSpace(string(text))
})

// ReopenDisks moves the copies that an earlier session has left in old to dir, and goes on with them. since is one
// of the moments that the primary knows: what was written later is missing. nil: the copies are of no use.
func ReopenDisks(old, dir, session string, disks []wire.Disk, known []wire.Moment) (d *Disks, since *wire.Moment) {
	n, err := noteIn(old)
	for i, m := range known {
		if err == nil && n.fits() && m.Session == n.Session && m.Epoch <= n.Epoch && (since == nil || m.Epoch > since.Epoch) {
			since = &known[i]
		}
	}
	if since == nil || Move(old, dir) != nil {
		return nil, nil
	}
	d = newDisks(dir, session, disks)
	if err = d.reopen(n); err == nil && n.Sealed {
		err = d.seal(false)
	}
	if err != nil {
		d.kept = true // CreateDisks replaces them
		d.close()
		return nil, nil
	}
	return d, since
}

// LeftDisks are the copies that an earlier process has left in dir, as they were when a session had its last commit, or a moment later.
func LeftDisks(dir, session string, disks []wire.Disk) (*Disks, error) {
	switch n, err := noteIn(dir); {
	case err != nil:
		return nil, err
	case !n.fits():
		return nil, fmt.Errorf("storage: this host has booted since it had the disks in %s, and may have lost a part of them", dir)
	}
	return OlderDisks(dir, session, disks)
}

// OlderDisks are likewise, and may lack what was written after WholeUntil.
func OlderDisks(dir, session string, disks []wire.Disk) (*Disks, error) {
	n, _ := noteIn(dir) // there is none if a guest was to run from them
	if WholeUntil(dir, session).IsZero() {
		return nil, fmt.Errorf("%w of the disks in %s", ErrEmpty, dir)
	}
	d := newDisks(dir, session, disks)
	if err := d.reopen(n); err != nil {
		d.kept = true
		return nil, errors.Join(err, d.close())
	}
	d.copied, d.committed = true, n.Epoch
	return d, nil
}

func (d *Disks) reopen(n note) (err error) {
	if d.mark, err = os.OpenFile(filepath.Join(d.dir, replicaMark), os.O_RDWR, 0); errors.Is(err, fs.ErrNotExist) {
		d.mark, d.kept = nil, true
	} else if err != nil {
		return err
	}
	for i, disk := range d.disks {
		f, err := openDiskFile(d.Path(i), disk)
		if err != nil {
			return err
		}
		d.files = append(d.files, f)
	}
	d.whole, d.noted = true, n
	return d.reopenLater(n.Later != "")
}

// The copies of disks are in the kernel's memory first. When their host loses its power, what is left on its own disk may lack any of the last writes. So
// they are flushed now and then, with a note beside them: all that was committed until then is there.

// flushedName is that note.
const flushedName = "flushed"

type flushed struct {
	Session string    `json:"session"`
	Until   time.Time `json:"until"`
}

// Flush makes durable what was committed until now, if anything was. Commits go on meanwhile. It waits for nothing that was gathered beside the copies.
func (d *Disks) Flush() (done bool, err error) {
	until := time.Now()
	merged, err := d.Merged()
	if n, none := noteIn(d.dir); err != nil || !merged || none != nil || n.Session != d.session {
		return false, err
	}
	for i := range d.disks {
		if err := syncFile(d.Path(i)); err != nil {
			return false, err
		}
	}
	text, err := json.Marshal(flushed{d.session, until})
	if err == nil {
		err = syncFile(filepath.Join(d.dir, replicaMark))
	}
	if err == nil {
		err = durable.Replace(filepath.Join(d.dir, flushedName), text)
	}
	return err == nil, err
}

// WholeUntil says until when the copies in dir have all that a session has committed, also if their host has lost its power since, or a guest was to run
// from them. Zero: they are no whole copies, or not of that session.
func WholeUntil(dir, session string) (until time.Time) {
	n, err := noteIn(dir)
	if session == "" || IsReplica(dir) && (err != nil || n.Session != session) {
		return until
	}
	if err == nil && n.fits() {
		if mark, err := os.Stat(filepath.Join(dir, replicaMark)); err == nil {
			return mark.ModTime()
		}
	}
	var f flushed
	if durable.ReadJSON(filepath.Join(dir, flushedName), &f) != nil || f.Session != session {
		return until
	}
	return f.Until
}

// A guest that has had its disks on this host before has most of them still as they were. What is the same is
// copied from there, and does not go over the network. The older disks stay as they are until the new ones are whole.

// Older is a disk of a former time, to read.
type Older interface {
	io.ReaderAt
	io.Closer
}

type older struct {
	disks   []Older
	broken  []bool
	touched []bits // blocks of the new disks that were written already
}

// TakeFrom has Differ look into these disks, one for each of the guest's, and closes them when that is over.
func (d *Disks) TakeFrom(disks []Older) {
	o := &older{disks: disks, broken: make([]bool, len(disks))}
	for _, disk := range d.disks {
		o.touched = append(o.touched, makeBits(disk.Size/wire.SumBlock))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.older = o
}

func (o *older) close() {
	for _, disk := range o.disks {
		disk.Close()
	}
}

// touch notes a write of the guest's: it is newer than whatever was compared before it.
func (o *older) touch(w wire.DiskWrite) {
	for b := w.Offset / wire.SumBlock; w.Length > 0 && b <= (w.Offset+w.Length-1)/wire.SumBlock; b++ {
		o.touched[w.Disk].set(b)
	}
}

// read returns nothing of a disk that could not be read once: each further try may take long.
func (o *older) read(disk int, buf []byte, at uint64) []byte {
	if o.broken[disk] {
		return nil
	}
	n, err := o.disks[disk].ReadAt(buf, int64(at))
	if err != nil && !errors.Is(err, io.EOF) {
		o.broken[disk], n = true, 0
	}
	return buf[:n]
}

// Differ says which blocks the primary has to send. The others are in the new disk when it returns.
func (d *Disks) Differ(q wire.Sums) ([]bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.older == nil || d.copied || d.ended || q.Disk >= len(d.disks) || q.Offset%wire.SumBlock != 0 {
		return nil, fmt.Errorf("%w: a question about older disks", wire.ErrCorrupt)
	}
	differ, buf := make([]bool, len(q.Sums)), make([]byte, wire.SumBlock)
	for i, sum := range q.Sums {
		at := q.Offset + uint64(i)*wire.SumBlock
		if differ[i] = d.older.touched[q.Disk].isSet(at / wire.SumBlock); differ[i] || sum == (wire.Sum{}) {
			continue // the new disk is empty where nothing was written
		}
		block := d.older.read(q.Disk, buf, at)
		if differ[i] = wire.SumOf(block) != sum; differ[i] {
			continue
		}
		if _, err := d.files[q.Disk].WriteAt(block, int64(at)); err != nil {
			return nil, err
		}
	}
	return differ, nil
}
