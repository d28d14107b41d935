package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// thinGuest stands in for the backup host of a guest with one large disk, of which few blocks are used.
type thinGuest struct {
	*guest
	size     uint64
	used     map[uint64]byte // the value of every byte, by block
	failMap  error
	received atomic.Int64
}

const thinBlocks = 2 << 40 / blockSize

func newThinGuest() *thinGuest {
	used := map[uint64]byte{1: 1, 5_000_000: 2, thinBlocks - 1: 3}
	return &thinGuest{guest: newGuest(), size: thinBlocks * blockSize, used: used}
}

func (g *thinGuest) source() Source {
	s := g.guest.source()
	s.Disks[0].Size, s.Read = g.size, g.read
	return s
}

func (g *thinGuest) block(n uint64) []byte {
	if g.used[n] == 0 {
		return nil
	}
	return bytes.Repeat([]byte{g.used[n]}, blockSize)
}

func (g *thinGuest) read(q apiv1.SnapshotRead) (data []byte, err error) {
	if q.NextData {
		next := g.size / blockSize
		for n := range g.used {
			if n >= q.First {
				next = min(next, n)
			}
		}
		data, err = binary.BigEndian.AppendUint64(nil, next), g.failMap
	}

	for n := q.First; n < q.First+q.Sums; n++ {
		if s := wire.SumOf(g.block(n)); q.Allocation {
			data = append(data, min(g.used[n], 1))
		} else {
			data = append(data, s[:]...)
		}
	}

	for _, n := range q.Blocks {
		data = append(data, g.block(n)...)
	}
	if g.received.Add(int64(len(data))) > 4<<20 {
		return nil, errors.New("more than 4 MiB were transferred")
	}
	return data, err
}

// wantContent checks that a restore of b has exactly the guest's blocks.
func (g *thinGuest) wantContent(t *testing.T, b Backup) {
	t.Helper()
	r, err := chainOf(t, b).openDisk(b.Disks[0])
	check.Must(t, err)
	defer r.close()
	got := map[uint64]byte{}
	emit := func(block uint64, data []byte) error { got[block] = data[0]; return nil }
	check.Must(t, r.scan(t.Context(), scan{read: readAll, emit: emit}))
	if !maps.Equal(got, g.used) {
		t.Errorf("got the blocks %v, want %v", got, g.used)
	}
}

func TestUnusedSpaceCostsNothing(t *testing.T) {
	g, dir := newThinGuest(), t.TempDir()
	var b Backup
	step := func(what string, do func() error) {
		t.Helper()
		check.IOAtMost(t, what, 16<<20, func() { check.Must(t, do()) })
	}
	backUp := func() (err error) {
		b, err = nightly(t.Context(), dir, g.source(), MaxChain)
		return err
	}
	step("a full backup", backUp)
	g.wantContent(t, b)
	delete(g.used, 5_000_000)
	g.used[20_000_000] = 4
	step("an incremental backup", backUp)
	g.wantContent(t, b)
	if b.Since == "" || b.Stored() != blockSize {
		t.Errorf("got the parent %q and %d stored bytes, want a parent and one block", b.Since, b.Stored())
	}
	var done uint64
	verifier := Verifier{Progress: func(bytes, _ uint64) { done = bytes }}
	step("a verification", func() error { return verifier.Verify(t.Context(), b) })
	if done != g.size {
		t.Errorf("the progress ended at %d, want %d", done, g.size)
	}
	step("a restore", func() error {
		_, err := chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, t.TempDir(), nil, nil)
		return err
	})

	g.used[7] = 5
	delete(g.used, 20_000_000)
	var dirty []uint64
	serve := func(disks []nbd.Export) error {
		ours, theirs := check.Pipe()
		defer theirs.Close()
		go nbd.ServeExports(ours, disks)
		c, err := nbd.Open(theirs, "vda", SinceBitmap)
		check.Must(t, err)
		return c.Dirty(func(offset, length uint64) error {
			dirty = append(dirty, offset/blockSize, length/blockSize)
			return nil
		})
	}
	step("an export", func() error {
		_, err := Export(t.Context(), dir, g.source(), options(chainOf(t, b)), serve)
		return err
	})
	if want := []uint64{7, 1, 20_000_000, 1}; !slices.Equal(dirty, want) {
		t.Errorf("got the dirty ranges %v, want %v", dirty, want)
	}
}

func TestUnknownHolesAreNotSkipped(t *testing.T) {
	g, dir := newThinGuest(), t.TempDir()
	g.size, g.used = 5000*blockSize, map[uint64]byte{4321: 1}
	g.failMap = syscall.EIO
	if _, err := Write(t.Context(), dir, g.source(), options(nil)); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the search for data", err)
	}
	wantEntries(t, dir, 0)
	g.failMap = nil
	b, err := Write(t.Context(), dir, g.source(), options(nil))
	check.Must(t, err)
	g.wantContent(t, b)
}

// TestDamageInUnusedSpace also checks that filling the holes, as some copy programs do, is no damage.
func TestDamageInUnusedSpace(t *testing.T) {
	g := newThinGuest()
	g.size, g.used = maxWholeSums+blockSize, map[uint64]byte{30_000: 1}
	b, err := Write(t.Context(), t.TempDir(), g.source(), options(nil))
	check.Must(t, err)
	path := b.path("vda.sums")
	intact, err := os.ReadFile(path)
	check.Must(t, err)
	rewrite := func(at int64, data []byte) {
		check.Must(t, errors.Join(os.Truncate(path, 0), os.Truncate(path, int64(len(intact)))))
		patch(t, path, at, data)
	}

	for what, damage := range map[string]func(){
		"a lost checksum":  func() { rewrite(0, nil) },
		"a stray checksum": func() { rewrite(30_000*16, intact[30_000*16:][:16]); patch(t, path, 9000*16, []byte{1}) },
	} {
		damage()
		wantError(t, what, b.CheckSums(), "does not match its checksum in the manifest")
		if err := chainOf(t, b).checkDisk(t.Context(), b.Disks[0], scan{read: readAll}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v from the scan, want %v", what, err, ErrDamaged)
		}
	}

	rewrite(0, intact)
	check.Must(t, new(Verifier).Verify(t.Context(), b))
}
