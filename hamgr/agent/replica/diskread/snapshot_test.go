package diskread

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

var seeds = flag.Uint64("seeds", 2, "number of random histories in TestBackupsEqualTheirSnapshots")

const (
	sector    = 512
	guestUUID = "6f1d3c0a-52f4-4c7e-9d59-0c1b7a3e8f21"
)

// history applies random operations to a real replica, and backs it up into two directories.
type history struct {
	*testing.T
	random *rand.Rand
	root   string
	seen   map[string]int // how often each kind of event has occurred

	content  [][]byte // of the guest's disks
	replica  *storage.Disks
	hello    wire.Hello
	sessions int
	epoch    uint64
	nights   int
	running  []*runningBackup
}

// runningBackup has its parent and its snapshot, but has read nothing yet.
type runningBackup struct {
	dir    string
	parent *archive.Chain
	reader *Reader
	source archive.Source
	want   [][]byte
}

// TestBackupsEqualTheirSnapshots fails if a change of the replica is missing from a bitmap that a backup uses.
func TestBackupsEqualTheirSnapshots(t *testing.T) {
	seen := map[string]int{}
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &history{T: t, random: rand.New(rand.NewPCG(seed, 0)), root: t.TempDir(), seen: seen}
			h.content = [][]byte{make([]byte, 24*storage.Block+3*sector), make([]byte, 6*storage.Block)}
			h.move()
			defer func() { _ = h.replica.Discard() }()
			for _, interruption := range []func(){h.grow, h.move, h.restart} {
				steps := slices.Concat(
					slices.Repeat([]func(){h.write, h.zero, h.backUp}, 5),
					slices.Repeat([]func(){h.beginBackup, h.repair}, 2),
					[]func(){h.failBackup, interruption})
				for _, i := range h.random.Perm(len(steps)) {
					steps[i]()
				}
			}
			h.finishBackups()
		})
	}
	t.Log(seen)
	for _, kind := range []string{"with a bitmap", "without a bitmap", "concurrent", "failed"} {
		if seen[kind] == 0 {
			t.Errorf("no backup was %s", kind)
		}
	}
}

// commit applies writes to the guest's disks and to the replica.
func (h *history) commit(writes ...wire.DiskWrite) {
	ours, theirs := check.Pipe()
	defer theirs.Close()
	sender, receiver := wire.NewSender(ours), wire.NewReceiver(theirs)
	defer sender.Close()
	h.epoch++
	for _, w := range writes {
		part := h.content[w.Disk][w.Offset:][:w.Length]
		clear(part)
		copy(part, w.Data)
		sent := make(chan error, 1)
		go func() { sent <- sender.Disk(h.Context(), h.epoch, []wire.DiskWrite{w}) }()
		f, err := receiver.Next()
		check.Must(h, errors.Join(err, check.Receive(h, sent, "the write is sent"), h.replica.Add(h.epoch, f.Payload)))
	}
	h.replica.Expect(h.epoch, uint64(len(writes)))
	check.Must(h, h.replica.Commit(h.epoch))
}

// randomZeroes returns a write of one sector, of part of a block, or of several blocks.
func (h *history) randomZeroes() wire.DiskWrite {
	disk := h.random.IntN(len(h.content))
	size := uint64(len(h.content[disk]))
	offset := h.random.Uint64N(size/sector) * sector
	length := sector * (1 + h.random.Uint64N([]uint64{1, 100, 400}[h.random.IntN(3)]))
	return wire.DiskWrite{Disk: disk, Offset: offset, Length: min(length, size-offset)}
}

func (h *history) randomData() wire.DiskWrite {
	w := h.randomZeroes()
	w.Data = bytes.Repeat([]byte{byte(1 + h.random.IntN(255))}, int(w.Length))
	return w
}

func (h *history) write() { h.commit(h.randomData(), h.randomData()) }
func (h *history) zero()  { h.commit(h.randomZeroes()) }

// restore returns the write with which a first copy or a verification sends a block.
func (h *history) restore(disk int, block uint64) wire.DiskWrite {
	data := h.content[disk][block*storage.Block:]
	data = bytes.Clone(data[:min(len(data), storage.Block)])
	return wire.DiskWrite{Disk: disk, Offset: block * storage.Block, Length: uint64(len(data)), Data: data}
}

// repair lets the device damage a block, which a full backup then contains, and sends that block again.
func (h *history) repair() {
	h.finishBackups()
	block := h.random.Uint64N(uint64(len(h.content[0])) / storage.Block)
	good, at := h.restore(0, block), (block+1)*storage.Block-1
	h.commit(good) // The replica checks samples of its last writes, but not their last bytes.
	h.content[0][at]++
	f, err := os.OpenFile(h.replica.Path(0), os.O_WRONLY, 0)
	check.Must(h, err)
	_, err = f.WriteAt(h.content[0][at:at+1], int64(at))
	check.Must(h, errors.Join(err, f.Close()))
	h.begin(false)
	h.finishBackups()
	h.commit(good)
}

// newSession ends the running backups, and returns the directory of the next copy.
func (h *history) newSession() string {
	h.finishBackups()
	h.sessions++
	h.epoch, h.hello = 0, wire.Hello{Session: fmt.Sprint("s", h.sessions)}
	for i, data := range h.content {
		h.hello.Disks = append(h.hello.Disks,
			wire.Disk{Target: fmt.Sprintf("vd%c", 'a'+i), Size: uint64(len(data)), GrowsEmpty: true})
	}
	return filepath.Join(h.root, "replica", fmt.Sprint(h.sessions))
}

// move replaces the replica with a new one, which has a write that the old one lacks.
func (h *history) move() {
	dir := h.newSession()
	if h.replica != nil {
		check.Must(h, h.replica.Discard())
	}
	var err error
	h.replica, err = storage.CreateDisksIn(dir, h.hello.Session, h.hello.Disks, nil)
	check.Must(h, err)
	check.Must(h, h.replica.WriteHello(h.hello))
	var writes []wire.DiskWrite
	for disk, data := range h.content {
		for block := uint64(0); block*storage.Block < uint64(len(data)); block++ {
			writes = append(writes, h.restore(disk, block))
		}
	}
	h.commit(append(writes, h.randomData())...)
}

// restart closes the replica, and resyncs it through a staging overlay.
func (h *history) restart() {
	known, old := wire.Moment{Session: h.hello.Session, Epoch: h.epoch}, filepath.Dir(h.replica.Path(0))
	resume := &storage.Resume{Known: []wire.Moment{known}, Dir: h.newSession()}
	check.Must(h, errors.Join(h.replica.Seal(), h.replica.Close()))
	var err error
	h.replica, err = storage.Open(old, storage.OpenOptions{Session: h.hello.Session, Disks: h.hello.Disks, Resume: resume})
	check.Must(h, err)
	check.Must(h, errors.Join(h.replica.KeepOlder(func() {}), h.replica.WriteHello(h.hello)))
	h.commit(h.randomData(), h.randomZeroes())
	check.Until(h, "the resync is merged", func() bool {
		v, err := h.replica.View()
		if err == nil {
			v.Close()
		}
		return !errors.Is(err, storage.ErrMerging)
	})
}

func (h *history) grow() {
	disk := h.random.IntN(len(h.content))
	h.content[disk] = append(h.content[disk], make([]byte, sector*(1+h.random.IntN(300)))...)
	h.restart()
}

func (h *history) beginBackup() { h.begin(true) }

func (h *history) backUp() {
	h.beginBackup()
	h.finishBackups()
}

// begin chooses a directory and its newest backup, and takes a snapshot.
func (h *history) begin(incremental bool) *runningBackup {
	b := &runningBackup{dir: filepath.Join(h.root, []string{"daily", "daily", "weekly"}[h.random.IntN(3)])}
	if last, err := archive.Last(b.dir, "g1", false); err == nil && incremental {
		b.parent, err = last.OpenChain(h.Context())
		check.Must(h, err)
	}
	s, err := h.replica.Snapshot()
	check.Must(h, err)
	h.nights++
	b.reader = &Reader{Node: &node.Node{}, Hello: h.hello, Snapshot: s}
	b.source.Read = func(q apiv1.SnapshotRead) ([]byte, error) { return b.reader.Read(h.Context(), q) }
	b.source.Snapshot = apiv1.Snapshot{
		Domain: "g1", UUID: guestUUID, XML: "<domain><name>g1</name><uuid>" + guestUUID + "</uuid></domain>",
		Time: time.Unix(1e9, 0).AddDate(0, 0, h.nights), Bitmap: s.Bitmap, EarlierBitmaps: s.EarlierBitmaps(),
	}
	for i, d := range h.hello.Disks {
		b.source.Disks = append(b.source.Disks, apiv1.SnapshotDisk{Target: d.Target, Size: d.Size})
		b.want = append(b.want, bytes.Clone(h.content[i]))
	}
	h.running = append(h.running, b)
	return b
}

var errCut = errors.New("the connection was cut")

func (h *history) failBackup() {
	b := h.begin(true)
	var left atomic.Int64
	left.Store(h.random.Int64N(3))
	read := b.source.Read
	b.source.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		if left.Add(-1) < 0 {
			return nil, errCut
		}
		return read(q)
	}
}

// finishBackups writes all running backups at the same time, and compares them with their snapshots.
func (h *history) finishBackups() {
	written, errs := make([]archive.Backup, len(h.running)), make([]error, len(h.running))
	var all sync.WaitGroup
	for i, b := range h.running {
		all.Go(func() {
			defer b.reader.Close()
			o := archive.Options{Since: b.parent, Define: func(xml string, _ map[string]string) (string, error) { return xml, nil }}
			if written[i], errs[i] = archive.Write(h.Context(), b.dir, b.source, o); b.parent != nil {
				b.parent.Close()
			}
		})
	}
	all.Wait()

	for i, b := range written {
		if errors.Is(errs[i], errCut) {
			h.seen["failed"]++
			continue
		}
		if check.Must(h, errs[i]); b.Mismatch != (archive.Mismatch{}) {
			h.Fatalf("%s: %s", b.Name(), b.Mismatch.Cause)
		}
		for disk, d := range b.Disks {
			check.Must(h, os.WriteFile(filepath.Join(h.root, "want"), h.running[i].want[disk], 0o600))
			qemuimg.Run(h.T, h.root, fmt.Sprintf("qemu-img compare -f raw -F qcow2 want '%s/%s.qcow2'", b.Dir, d.Target))
		}
		for kind, is := range map[string]bool{
			"with a bitmap": b.Since != "" && b.ReadAll == "", "without a bitmap": b.ReadAll != "", "concurrent": i > 0,
		} {
			if is {
				h.seen[kind]++
			}
		}
	}
	h.running = nil
}

func TestOnlyWrittenBlocksHaveChecksums(t *testing.T) {
	h := &history{T: t, random: rand.New(rand.NewPCG(1, 0)), root: t.TempDir()}
	h.content = [][]byte{bytes.Repeat([]byte{1}, 6*storage.Block)}
	h.move()
	defer func() { _ = h.replica.Discard() }()
	earlier := h.begin(false)
	defer earlier.reader.Close()
	h.commit(h.restore(0, 2), wire.DiskWrite{Offset: 3 * storage.Block, Length: storage.Block})
	b := h.begin(false)
	defer b.reader.Close()

	written, same := wire.SumOf(h.restore(0, 2).Data), []byte(apiv1.UnchangedSum)
	for first, want := range map[uint64][]byte{1: slices.Concat(same, written[:], make([]byte, len(same)), same), 5: same} {
		q := apiv1.SnapshotRead{First: first, Sums: uint64(len(want) / len(same)), Since: earlier.source.Bitmap}
		if got, err := b.source.Read(q); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%+v: got %q (%v), want %q", q, got, err, want)
		}
	}
	if got, err := b.source.Read(apiv1.SnapshotRead{Sums: 1, Since: "unknown"}); err == nil {
		t.Errorf("got %q for an unknown bitmap, want an error", got)
	}

	check.Must(t, h.replica.Freeze(h.epoch+1)) // From now on, each look at the files fails.
	for block, want := range map[uint64]error{1: nil, 2: storage.ErrReplicaEnded} {
		q := apiv1.SnapshotRead{First: block, Sums: 1, Since: earlier.source.Bitmap}
		if _, err := b.reader.snapshotSums(t.Context(), q, nil); !errors.Is(err, want) {
			t.Errorf("block %d: got %v, want %v", block, err, want)
		}
	}
}

func TestHolesAreNotReadForTheirChecksums(t *testing.T) {
	r, disks := readerOverBase(t)
	var err error
	r.Snapshot, err = disks.Snapshot()
	check.Must(t, err)
	defer r.Snapshot.Close()
	sums, err := r.snapshotSums(t.Context(), apiv1.SnapshotRead{Disk: 1, Sums: 1}, emptyBase{})
	if err != nil || !bytes.Equal(sums, make([]byte, sumSize)) {
		t.Errorf("got %x (%v), want the checksum of an empty block", sums, err)
	}
}

// emptyBase knows that it has no data, and fails each read.
type emptyBase struct{}

func (emptyBase) ReadAt([]byte, int64) (int, error) { return 0, errCut }

func (emptyBase) NextData(uint64) (start, end uint64, err error) {
	return sparse.None, sparse.None, nil
}
