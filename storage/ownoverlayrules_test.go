package storage

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// diskForms are the ways in which a copy can store the disk vda.
var diskForms = map[string]struct {
	backing *wire.Image
	bases   Bases
}{
	"vda.raw":       {},
	"vda.own.qcow2": {bases: Bases{ownBase}},
	"vda.qcow2":     {&wire.Image{File: "/share/a", Format: "raw"}, Bases{ownBase}}, // The primary's base counts.
}

func createInForm(t *testing.T, dir, name string) (*Disks, error) {
	d, err := CreateDisksIn(dir, "a", []wire.Disk{{Target: "vda", Size: Block, Backing: diskForms[name].backing}}, nil, diskForms[name].bases...)
	if err == nil {
		t.Cleanup(func() { d.Close() })
	}
	return d, err
}

func committedInForm(t *testing.T, name string) *Disks {
	d, err := createInForm(t, t.TempDir()+"/1", name)
	check.Must(t, err)
	d.Expect(1, 0)
	check.Must(t, d.Commit(1))
	return d
}

func TestEachFormOfADiskHasItsOwnName(t *testing.T) {
	for name := range diskForms {
		d, own := committedInForm(t, name), name == "vda.own.qcow2"
		if got := filepath.Base(d.Path(0)); got != name || (ImageIn(d.dir, "vda") == d.Path(0)) == (name == "vda.qcow2") {
			t.Errorf("got %s and the image %s, want %s", got, ImageIn(d.dir, "vda"), name)
		}
		if got := d.Bases().Files(); slices.Equal(got, []string{ownBase.File}) != own {
			t.Errorf("%s: got the bases %q", name, got)
		}
		if got := Inspect(d.dir).HasOverlay(); got != (name == "vda.qcow2") {
			t.Errorf("%s: got HasOverlay() = %t", name, got)
		}
	}
}

func TestPrimaryCopyIsNotReplacedInAnotherForm(t *testing.T) {
	for _, forms := range [][2]string{{"vda.raw", "vda.own.qcow2"}, {"vda.own.qcow2", "vda.raw"}, {"vda.qcow2", "vda.qcow2"}} {
		d := committedInForm(t, forms[0])
		check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Close()))
		if _, err := createInForm(t, d.dir, forms[1]); !errors.Is(err, fs.ErrExist) {
			t.Errorf("%s over %s: got %v, want %v", forms[1], forms[0], err, fs.ErrExist)
		}
	}
}

func TestReplicaInAnotherFormIsRemovedWhole(t *testing.T) {
	for from, to := range map[string]string{"vda.raw": "vda.own.qcow2", "vda.own.qcow2": "vda.raw"} {
		l := &life{t: t, Disks: committedInForm(t, from)}
		l.root = l.dir
		check.Must(t, errors.Join(l.Close(), Record(l.dir, from+stagingSuffix, "vdb.raw")))
		put(t, l.dir, from+stagingSuffix, "vdb.raw")
		_, err := createInForm(t, l.dir, to)
		check.Must(t, err)
		l.wantExists(false, from, from+stagingSuffix, from+tableSuffix)
		l.wantExists(true, to, "vdb.raw")

		err = l.failing("remove "+to, unix.EIO, func() error {
			_, err := createInForm(t, l.dir, from)
			return err
		})
		if !errors.Is(err, unix.EIO) {
			t.Errorf("got %v if %s cannot be removed, want EIO", err, to)
		}
	}
}

func TestOnlyAMergedOverlayMayDisappear(t *testing.T) {
	for name := range diskForms {
		for _, promoted := range []bool{false, true} {
			d := committedInForm(t, name)
			if promoted {
				check.Must(t, errors.Join(d.Freeze(2), d.Sync()))
			}
			check.Must(t, os.Remove(d.Path(0)))
			if err := d.Check(); (err == nil) != (promoted && name == "vda.own.qcow2") || len(Inspect(d.dir).Bases) > 0 {
				t.Errorf("%s, promoted = %t: got %v and the bases %v", name, promoted, err, Inspect(d.dir).Bases)
			}
		}
	}
}

func TestOverlayOnAShareIsNotDemoted(t *testing.T) {
	d := committedInForm(t, "vda.qcow2")
	check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Close()))
	if err := Demote(d.dir, wire.Hello{Session: "x", Disks: d.disks}, time.Now()); err == nil || !strings.Contains(err.Error(), "not a raw image") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestOverlayOfADetachedDiskIsRemoved(t *testing.T) {
	l := &life{t: t, Disks: committedInForm(t, "vda.own.qcow2")}
	others := []string{OwnOverlayName("vdb"), OwnOverlayName("vdb") + tableSuffix}
	check.Must(t, Record(l.dir, others...))
	put(t, l.dir, others...)
	l.removeDetached()
	l.wantExists(false, others...)
	l.wantExists(true, OwnOverlayName("vda"), OwnOverlayName("vda")+tableSuffix, replicaMark)
}

// Releases below level 14 would take such a sector from the shared image.
func TestOnlyOwnOverlaysMarkZeroes(t *testing.T) {
	for name, want := range map[string]uint64{"vda.qcow2": 3, "vda.own.qcow2": 1<<32 | 2} {
		d := committedInForm(t, name)
		check.Must(t, errors.Join(d.files[0].write(wire.DiskWrite{Length: 2 * sector}), d.files[0].write(data(0, sector, 'a', sector))))
		if got := (qcow2Image{t, content(t, d.Path(0))}).u64(d.files[0].overlay.l2*cluster + 8); got != want {
			t.Errorf("%s: got the sectors %#x, want %#x", name, got, want)
		}
	}
}

func TestCopyWithADamagedBaseLabelIsUnknown(t *testing.T) {
	d := committedInForm(t, "vda.own.qcow2")
	check.Must(t, edit(filepath.Join(d.dir, manifestName), `"target"`, `target`))
	if info := Inspect(d.dir); info.State != Unknown {
		t.Errorf("got %s (%v), want %s", info.State, info.Err, Unknown)
	}
}

func TestOverlayWithAnotherLayoutIsNotOpened(t *testing.T) {
	for name, c := range map[string]struct {
		at   int64
		data []byte
		want string
	}{
		"its version":       {7, []byte{2}, "version 3"},
		"its cluster size":  {23, []byte{16}, "changed the layout"},
		"its level 1 table": {40, []byte{1}, "changed the layout"},
		"too large a disk":  {24, []byte{1}, "changed the layout"},
		"a smaller disk":    {29, []byte{0}, "size of disk vda"},
		"its length":        {want: "size of disk vda"},
	} {
		d := committedInForm(t, "vda.own.qcow2")
		if overwrite(t, d.Path(0), c.at, c.data); c.data == nil {
			check.Must(t, os.Truncate(d.Path(0), d.files[0].opened.Size()-1))
		}
		if _, err := openDiskFile(d.Path(0), d.disks[0]); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestWhichImagesGrowWithTheirDisk(t *testing.T) {
	for name, form := range diskForms {
		d, last := committedInForm(t, name), &wire.Hello{Disks: []wire.Disk{{Target: "vda"}}}
		for size, grows := range map[uint64]bool{mib: form.backing == nil, 4 * minHeadroom: name == "vda.raw"} {
			disk := d.disks[0]
			disk.Size, disk.GrowsEmpty = size, true
			if got := storedDisk(d.Path(0), disk, last, true).Size; got != map[bool]uint64{true: Block, false: size}[grows] {
				t.Errorf("%s: got a stored size of %d for %d, want it to grow: %t", name, got, size, grows)
			}
			if _, _, err := storedSize(d.dir + "/missing/" + name); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s: got %v for a missing file", name, err)
			}
		}

		length := d.files[0].opened.Size()
		check.Must(t, d.files[0].growTo(2*mib))
		if got := d.files[0].opened.Size(); (got > length) != (form.backing == nil) {
			t.Errorf("%s: got %d bytes from %d", name, got, length)
		}
		if calls, err := failingCall(t, 0, 0, func() error { return d.files[0].growTo(Block) }); calls != "" || err != nil {
			t.Errorf("%s: got the calls %q and %v for a smaller size, want none", name, calls, err)
		}
		if open := openBelow(d.dir); len(open) > 4 {
			t.Errorf("%s: got the open files %q, want only those of the replica", name, open)
		}
	}
}

func TestUnfinishedRawImageStaysRaw(t *testing.T) {
	d, err := createInForm(t, t.TempDir()+"/1", "vda.raw")
	check.Must(t, err)
	d.KeepUnfinished()
	check.Must(t, errors.Join(d.Add(1, payload(t, data(0, 0, 'a', sector))), d.Close()))
	d, err = ContinueDisks(d.dir, d.dir, "b", d.disks, ownBase)
	check.Must(t, err)
	defer d.Close()
	if len(d.Bases()) > 0 {
		t.Errorf("got the bases %v, want none", d.Bases())
	}
}

func TestOwnOverlayThatWasRestoredInItsPoolIsAltered(t *testing.T) {
	o := &overBase{T: t, guest: filledBlocks(1)}
	dir, create := o.sealed(Pools{"vda": t.TempDir() + "/guest" + PoolSuffix})
	check.Must(t, create())
	o.adopt(o.resumeIn(dir))
	o.commit(data(0, 0, 'a', sector))
	check.Must(t, errors.Join(o.Seal(), o.Close(), shiftTime(DataOf(o.Path(0)), -time.Hour)))
	if info := Inspect(dir); !info.Altered {
		t.Errorf("got %+v, want an altered copy", info)
	}
}

func TestBaseIsReadOnlyForSectorsThatTheOverlayLacks(t *testing.T) {
	has := []sectors{{3: 1 << 31}, {0: 1}}
	for _, c := range []struct {
		at    int64
		want  string
		reads int32
	}{{Block - sector, "oo", 0}, {Block, "ob", 1}, {Block - 2*sector, "bo", 1}} {
		got, base := bytes.Repeat([]byte{'o'}, 2*sector), &countedOlder{content: filledBlocks('b', 'b')}
		check.Must(t, fillIn(got, has[c.at/Block:], base, c.at))
		if got := string([]byte{got[0], got[sector]}); got != c.want || base.reads.Load() != c.reads {
			t.Errorf("at %d: got %q after %d reads, want %q after %d", c.at, got, base.reads.Load(), c.want, c.reads)
		}
	}
}

func TestOnlyAFailedBaseIsNotReadAgain(t *testing.T) {
	for name, c := range map[string]struct {
		base    *countedOlder
		missing bool
	}{
		"it is shorter": {&countedOlder{content: filledBlocks(1)}, false},
		"it has failed": {&countedOlder{content: filledBlocks(1, 2), firstErr: io.ErrUnexpectedEOF}, true},
	} {
		o := newOverBase(t, filledBlocks(1, 2))
		o.TakeFrom([]Older{c.base})
		for _, reads := range []int32{1, map[bool]int32{false: 2, true: 1}[c.missing]} {
			if wantDiffer(t, o.Disks, sumsOf(o.guest), c.missing, true); c.base.reads.Load() != reads {
				t.Errorf("%s: got %d reads, want %d", name, c.base.reads.Load(), reads)
			}
		}
	}
}

func TestComparisonWithoutItsBaseAsksForEveryBlockWithData(t *testing.T) {
	o := newOverBase(t, filledBlocks(1, 2))
	o.guest = filledBlocks(1, 0)
	overwrite(t, o.Path(0), o.files[0].place(0), o.guest) // Only an interrupted copy has leftovers.
	wantDiffer(t, o.Disks, sumsOf(o.guest), true, false)
}

func TestComparisonLeavesTheGuestsNewerWritesInTheOverlay(t *testing.T) {
	o := interruptedOverBase(t)
	o.adopt(ContinueDisks(o.dir, o.dir, "b", o.layout(), ownBase))
	check.Must(t, o.Add(1, payload(t, data(0, 0, 'n', 3*Block))))
	o.TakeFrom([]Older{&countedOlder{content: o.base}})
	wantDiffer(t, o.Disks, sumsOf(filledBlocks(1, 0, 'n')), true, true, true)
	o.guest = filledBlocks('n', 'n', 'n')
	o.wantGuest()
}

func TestLeftoversAboveAnEqualBaseAreFreed(t *testing.T) {
	o := interruptedOverBase(t)
	o.adopt(ContinueDisks(o.dir, o.dir, "b", o.layout(), ownBase))
	o.TakeFrom([]Older{&countedOlder{content: o.base}})
	evictions := 0
	check.Must(t, inject.Calls([]int32{unix.SYS_FADVISE64}, func(n inject.Notification) unix.Errno {
		if n.Args[3] == unix.FADV_DONTNEED {
			evictions++
		}
		return 0
	}, func() { wantDiffer(t, o.Disks, sumsOf(o.guest), false, false, false) }))
	if got := nextBlock(o.files[0].File, o.files[0].overlay, 0); got != 1 || evictions == 0 {
		t.Errorf("got data from block %d on, and %d evictions, want block 0 freed and the others read from the device", got, evictions)
	}
}

func TestUnreadableLeftoverOverABaseEndsTheRequest(t *testing.T) {
	r := requestOnEmptyFile(t, wire.Sum{1})
	r.continued, r.file.baseHoles = true, new(holes)
	if err := r.answer(); !errors.Is(err, io.EOF) || !r.missing[0] {
		t.Errorf("got %v and missing = %v, want EOF and a missing block", err, r.missing)
	}
}

func TestOnlyAnOverlayOnAShareCannotBeSeeded(t *testing.T) {
	for name := range diskForms {
		if _, err := committedInForm(t, name).Follow(); (err != nil) != (name == "vda.qcow2") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
