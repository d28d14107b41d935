package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

var handover = wire.HandoverOf("x")

// newPrimaryCopy returns a copy that a guest has run from. It has filled the first MiB with 'p'.
func newPrimaryCopy(t *testing.T) *faulty {
	f := newFaulty(t, rawDisk, 2*mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Sync(), f.RemoveHello(), f.Close()))
	overwrite(t, f.Path(0), 0, bytes.Repeat([]byte{'p'}, mib))
	return f
}

func overwrite(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	check.Must(t, err)
	_, err = file.WriteAt(data, at)
	check.Must(t, errors.Join(err, file.Sync(), file.Close()))
}

func (f *faulty) demote() error {
	return Demote(f.path, wire.Hello{Session: handover.Session, Disks: f.layout}, time.Now())
}

func (f *faulty) resumeHandover() {
	f.Helper()
	resume := &Resume{Known: []wire.Moment{handover}, Dir: f.volume.Dir() + "/guest/3"}
	d, err := Open(f.path, OpenOptions{Session: "b", Disks: f.layout, Resume: resume})
	check.Must(f.T, err)
	f.Disks, f.path = d, resume.Dir
	check.Must(f.T, errors.Join(f.KeepOlder(func() {}), f.WriteHello(wire.Hello{Session: "b"})))
}

func TestDemotedCopySurvivesPowerCuts(t *testing.T) {
	f := newPrimaryCopy(t)
	check.Must(t, f.demote())
	f.cutPower()
	if info := f.wantState(Consistent); info.Role != RoleReplica || info.Commit != handover {
		t.Fatalf("got a %s copy of %v, want a replica of %v", info.Role, info.Commit, handover)
	}

	f.resumeHandover()
	check.Must(t, f.send(1, 0, mib, 'b'))
	f.writeBack(f.Path(0))
	f.cutPower()
	f.wantState(Consistent)
	f.wantAll(content(t, f.Path(0))[:mib], 'p')

	f.resumeHandover()
	check.Must(t, errors.Join(f.commit(1, 0, mib/2, 'b'), f.Seal()))
	f.cutPower()
	disk := f.boot()
	f.wantAll(disk[:mib/2], 'b')
	f.wantAll(disk[mib/2:mib], 'p')
	f.wantAll(disk[mib:2*mib], 'a')
}

func TestDemoteRefuses(t *testing.T) {
	for name, prepare := range map[string]func(*faulty) error{
		"hard link": func(f *faulty) error { return os.Link(f.Path(0), f.volume.Dir()+"/backup.raw") },
		"resized":   func(f *faulty) error { return os.Truncate(f.Path(0), 41*mib) },
		"failed":    func(f *faulty) error { return os.WriteFile(filepath.Join(f.path, failedName), nil, 0o600) },
		"user's file": func(f *faulty) error {
			return os.WriteFile(filepath.Join(f.path, manifestName), []byte(failedName+"\n"), 0o600)
		},
		"I/O error": func(f *faulty) error { return f.volume.FailIO() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newPrimaryCopy(t)
			check.Must(t, prepare(f))
			if err := f.demote(); err == nil {
				t.Error("got no error, want one")
			}
			f.cutPower()
			if role := Inspect(f.path).Role; role != RolePrimary {
				t.Errorf("got the role %q, want %q", role, RolePrimary)
			}
		})
	}
}

// filledBlocks returns a disk with one block for each value.
func filledBlocks(values ...byte) (disk []byte) {
	for _, v := range values {
		disk = append(disk, bytes.Repeat([]byte{v}, wire.SumBlock)...)
	}
	return disk
}

func sumsOf(disk []byte) (q wire.Sums) {
	for block := range slices.Chunk(disk, wire.SumBlock) {
		q.Sums = append(q.Sums, wire.SumOf(block))
	}
	return q
}

func wantDiffer(t *testing.T, d *Disks, q wire.Sums, want ...bool) {
	t.Helper()
	if got, err := d.Differ(q); err != nil || !slices.Equal(got, want) {
		t.Fatalf("got Differ() = %v, %v, want %v", got, err, want)
	}
}

// newFromImage returns a new replica that takes unchanged blocks from a file with this content.
func newFromImage(t *testing.T, disk []byte) (d *Disks, image string) {
	return newFromImageIn(t, t.TempDir(), disk)
}

func newFromImageIn(t *testing.T, dir string, disk []byte) (d *Disks, image string) {
	image = filepath.Join(dir, "image.raw")
	check.Must(t, os.WriteFile(image, disk, 0o600))
	check.Must(t, os.Chtimes(image, time.Time{}, time.Unix(1, 1)))
	versions, err := VersionsOf([]string{image})
	check.Must(t, err)
	source, err := os.Open(image)
	check.Must(t, err)
	d, err = CreateDisks(filepath.Join(dir, "1"), "b", []wire.Disk{{Target: "vda", Size: uint64(len(disk))}})
	check.Must(t, err)
	t.Cleanup(func() { d.Close() })
	d.TakeUnchanged([]Older{source}, &handover, versions)
	return d, image
}

func TestUnchangedBlocksComeFromTheImage(t *testing.T) {
	old := append(filledBlocks(1, 2, 3, 4, 5), 6, 6, 6)
	d, image := newFromImage(t, old)
	check.Must(t, d.Add(1, payload(t, data(0, wire.SumBlock, 9, 1))))
	q := sumsOf(append(filledBlocks(1, 2, 7, 0, 5), 6, 6, 6))
	q.Sums[0], q.Sums[1], q.Sums[5] = wire.Unchanged, wire.Unchanged, wire.Unchanged
	wantDiffer(t, d, q, false, true, true, false, false, false)

	got := content(t, d.Path(0))
	if !bytes.Equal(got[:wire.SumBlock], filledBlocks(1)) || !bytes.Equal(got[3*wire.SumBlock:], append(filledBlocks(0, 5), 6, 6, 6)) {
		t.Error("got other content in the blocks that do not differ, want the primary's")
	}
	if !bytes.Equal(content(t, image), old) {
		t.Error("got a modified image, want it untouched")
	}
}

func TestChangedImageIsNotTrusted(t *testing.T) {
	d, image := newFromImage(t, filledBlocks(1, 2))
	overwrite(t, image, 0, []byte{9})
	wantDiffer(t, d, wire.Sums{Sums: []wire.Sum{wire.Unchanged, wire.Unchanged}}, true, true)
}

func TestUnchangedNeedsAKnownImage(t *testing.T) {
	d, _ := newFromImage(t, filledBlocks(1))
	d.TakeFrom(d.compare.older)
	wantDiffer(t, d, wire.Sums{Sums: []wire.Sum{wire.Unchanged}}, true)
	if _, err := d.Differ(sumsOf(filledBlocks(1, 1))); !errors.Is(err, wire.ErrCorrupt) {
		t.Errorf("got %v for a request beyond the disk, want ErrCorrupt", err)
	}
}

func TestRestoredModificationTimeIsNoticed(t *testing.T) {
	d, image := newFromImage(t, filledBlocks(1))
	check.Until(t, "the change is noticed", func() bool { // the ctime can be as coarse as a clock tick
		overwrite(t, image, 0, []byte{9})
		check.Must(t, os.Chtimes(image, time.Time{}, time.Unix(1, 1)))
		return CheckVersions(d.compare.versions) != nil
	})
}

func TestClonedBlocksAreCompared(t *testing.T) {
	d, _ := newFromImageIn(t, volume.XFSDir(t), filledBlocks(1, 2, 3))
	q := sumsOf(filledBlocks(1, 7, 3))
	q.Sums[2] = wire.Unchanged
	wantDiffer(t, d, q, false, true, false)
	if d.compare.noClone[0] {
		t.Error("got copied blocks, want cloned ones")
	}
}

func TestEqualBlocksAreShared(t *testing.T) {
	disk := bytes.Repeat(filledBlocks(1, 2), 128)
	d, _ := newFromImageIn(t, volume.XFSDir(t), disk)
	before := Room(d.dir)
	wantDiffer(t, d, sumsOf(disk), make([]bool, 256)...)
	if used := int64(before) - int64(Room(d.dir)); used > mib || !bytes.Equal(content(t, d.Path(0)), disk) {
		t.Errorf("got %d more bytes in use, want the same content in less than 1 MiB", used)
	}
}

// newUnfinished returns an initial copy that has received the blocks 1, 2 and 3.
func newUnfinished(t *testing.T) *faulty {
	v := volume.ForTest(t, 256*mib)
	f := &faulty{T: t, volume: v, path: v.Dir() + "/guest/1", layout: []wire.Disk{{Target: "vda", Size: 512 * mib}}}
	var err error
	f.Disks, err = CreateDisks(f.path, "a", f.layout)
	check.Must(t, err)
	t.Cleanup(func() { f.Close() })
	f.KeepUnfinished()
	check.Must(t, f.Add(1, payload(t, wire.DiskWrite{Length: 3 * wire.SumBlock, Data: filledBlocks(1, 2, 3)})))
	return f
}

func TestInterruptedCopyContinues(t *testing.T) {
	f := newUnfinished(t)
	f.writeBack(f.Path(0))
	check.Must(t, f.Close())
	f.cutPower()
	dir := f.volume.Dir() + "/guest/2"
	if _, err := ContinueDisks(f.path, dir, "b", []wire.Disk{rawDisk}); err == nil {
		t.Fatal("got no error for a resized disk, want one")
	}
	var err error
	f.Disks, err = ContinueDisks(f.path, dir, "b", f.layout)
	check.Must(t, err)
	wantDiffer(t, f.Disks, sumsOf(filledBlocks(1, 7, 0, 4, 0)), false, true, false, true, false)
	got := make([]byte, 3*wire.SumBlock)
	if _, err := f.files[0].ReadAt(got, 0); err != nil || !bytes.Equal(got, filledBlocks(1, 2, 0)) {
		t.Errorf("got other content (%v), want the first block kept and the third one cleared", err)
	}
}

func TestUnfinishedCopyIsRemovedAfterAFault(t *testing.T) {
	for name, fault := range map[string]func(*faulty){
		"failed": func(f *faulty) { _ = f.Fail(syscall.EIO) },
		"full": func(f *faulty) {
			if err := f.send(1, 0, 300*mib, 'a'); !errors.Is(err, syscall.ENOSPC) {
				f.Fatalf("got %v, want ENOSPC", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newUnfinished(t)
			fault(f)
			check.Must(t, f.Close())
			if _, err := os.Stat(f.path); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("got %v for the copy's directory, want it removed", err)
			}
		})
	}
}

func TestCommittedCopyIsNotContinued(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, f.Close())
	if _, err := ContinueDisks(f.path, f.path, "b", f.layout); err == nil {
		t.Error("got no error, want a bootable replica to be refused")
	}
	f.wantState(Consistent)
}

func TestSmallerImageIsNotDemoted(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Sync, (*life).Close)
	l.layout[1].Size += Block
	if err := Demote(l.dir, wire.Hello{Session: "x", Disks: l.layout}, time.Now()); err == nil {
		t.Error("got no error")
	}
}
