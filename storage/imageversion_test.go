package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/volume"
)

// savedImage is a backup of an image.
type savedImage struct {
	path     string
	data     []byte
	count    uint64
	modified time.Time
}

func backUp(t *testing.T, path string) savedImage {
	t.Helper()
	f, err := os.Open(path)
	check.Must(t, err)
	defer f.Close()
	v, err := versionOf(f)
	check.Must(t, err)
	return savedImage{DataOf(path), content(t, path), v.Count, time.Unix(0, v.Modified)}
}

// restoreTool is what a program does when it restores a file.
type restoreTool struct {
	replaces, attributes bool
	precision            time.Duration // of the restored time; zero if it gives the file a new one
}

var (
	rollback         = restoreTool{attributes: true, precision: time.Nanosecond}
	inPlaceWithTimes = restoreTool{precision: time.Nanosecond}
	restoreTools     = map[string]restoreTool{
		"a rollback": rollback, "cp -p": inPlaceWithTimes, "cp": {},
		"rsync -aX": {replaces: true, attributes: true, precision: time.Nanosecond},
		"rsync -a":  {replaces: true, precision: time.Nanosecond},
		"rsync":     {replaces: true},
		"tar":       {replaces: true, precision: time.Second},
	}
)

func (s savedImage) restore(t *testing.T, tool restoreTool) {
	t.Helper()
	to, modified := s.path, time.Now().Add(time.Hour)
	if tool.replaces {
		to += ".new"
	}
	if tool.precision != 0 {
		modified = s.modified.Truncate(tool.precision)
	}
	check.Must(t, errors.Join(os.WriteFile(to, s.data, 0o600), os.Chtimes(to, time.Time{}, modified)))
	if tool.attributes {
		check.Must(t, unix.Setxattr(to, countAttribute, strconv.AppendUint(nil, s.count, 10), 0))
	}
	check.Must(t, os.Rename(to, s.path))
}

// newLifeWithBackup returns a replica, and a day-old backup of its image in the pool that lacks its second commit.
func newLifeWithBackup(t *testing.T) (*life, savedImage) {
	l := newLife(t, (*life).protect)
	old := backUp(t, l.Path(0))
	old.modified = old.modified.Add(-24 * time.Hour)
	check.Must(t, errors.Join(l.fill(2, 'b'), l.commit(2)))
	return l, old
}

func TestSamplesStayTrueAndCoverTheLastWrite(t *testing.T) {
	random, image := rand.New(rand.NewPCG(1, 2)), make([]byte, 64)
	var s samples
	for range 1000 {
		w := wire.DiskWrite{Offset: random.Uint64N(60), Length: 1 + random.Uint64N(4)}
		w.Data = bytes.Repeat([]byte{byte(random.IntN(3))}, int(w.Length))
		before := bytes.Clone(image)
		copy(image[w.Offset:], w.Data)
		s = s.without(w).with(w)

		if differs, err := s.differFrom(bytes.NewReader(image)); differs || err != nil {
			t.Fatalf("got %t and %v for the samples %v of %v, want a match", differs, err, s, image)
		}
		if differs, _ := s.differFrom(bytes.NewReader(before)); !differs && w.Data[0] != 0 && !bytes.Equal(before, image) {
			t.Fatalf("got the samples %v, want them to show the loss of %v", s, w)
		}
	}
}

func TestSamplesOutlastAdjacentWritesAndZeroes(t *testing.T) {
	var s samples
	for _, w := range []wire.DiskWrite{
		data(0, 1, 'a', 1), data(0, 0, 'b', 1), data(0, 2, 'c', 2*maxSample), data(0, 4*maxSample, 0, 1),
	} {
		s = s.without(w).with(w)
	}
	if s[0].Length != maxSample || s[1].Length != 1 || s[2].Offset != 1 || s[3] != (sample{}) {
		t.Errorf("got %v, want the three writes with data, the newest first", s)
	}
}

func TestSameTime(t *testing.T) {
	for now, want := range map[int64]bool{
		7123456789: true, 7123456700: true, 7123456000: true, 7123e6: true, 7e9: true,
		7123456788: false, 0: false, 6e9: false, 8e9: false,
	} {
		if got := SameTime(7123456789, now); got != want {
			t.Errorf("%d: got %t, want %t", now, got, want)
		}
	}
}

func TestCopyWorksWithoutExtendedAttributes(t *testing.T) {
	for _, dir := range []string{"guest", "pool"} {
		t.Run(dir, func(t *testing.T) {
			l := newLife(t)
			check.Must(t, errors.Join(os.MkdirAll(l.root+"/"+dir, 0o700), unix.Mount("none", l.root+"/"+dir, "ramfs", 0, "")))
			t.Cleanup(func() { _ = unix.Unmount(l.root+"/"+dir, unix.MNT_DETACH) })
			check.Must(t, errors.Join(l.protect(), l.Seal(), l.Close()))
			l.wantBootable()
			l.wantBitmapResync(t, dir == "pool") // Without the versions in the mark, nothing proves that it is unchanged.
		})
	}
}

// ext4 has one block for the attributes of a file.
func TestVersionsOfSixteenDisksFitIntoTheMarkDuringAResync(t *testing.T) {
	l := lifeIn(t, volume.ForTest(t, 256*mib).Dir())
	pools := Pools{}
	var writes []wire.DiskWrite
	for i := range 16 {
		l.layout = append(l.layout, wire.Disk{Target: "vd" + string(rune('a'+i)), Size: Block})
		pools[l.layout[i].Target] = l.root + "/pool/guest" + PoolSuffix
		for at := range uint64(len(samples{})) {
			writes = append(writes, data(i, at*sector, 'a', sector))
		}
	}
	check.Must(t, l.adopt(CreateDisksIn(l.at("1"), "a", l.layout, pools)))
	defer func() { l.Close() }()
	l.pending = uint64(len(writes))
	check.Must(t, errors.Join(l.describe(), l.Add(1, payload(t, writes...)), l.commit(1), l.Close(), l.resume()))
	check.Must(t, errors.Join(l.KeepOlder(nil), l.describe(), l.commitUnmerged(), l.crash()))
	if got := len(l.wantState(Consistent).versions); got != 32 || len(content(t, l.at("3/"+replicaMark))) != markSize {
		t.Errorf("got %d versions, want 32 and a mark of one sector", got)
	}
}

func TestVersionThatDoesNotFitIsWithdrawn(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	file, err := openDiskFile(l.Path(0), l.layout[0])
	check.Must(t, err)
	defer file.Close()
	mark, err := os.Create(volume.ForTest(t, volume.MinSize).Dir() + "/" + replicaMark)
	check.Must(t, err)
	defer mark.Close()

	check.Must(t, unix.Setxattr(mark.Name(), versionAttribute+file.name, []byte{1}, 0))
	for i := 0; unix.Setxattr(mark.Name(), "user."+strconv.Itoa(i), []byte{1}, 0) == nil; i++ {
	}
	check.Must(t, file.recordVersion(mark))
	if _, err := unix.Getxattr(mark.Name(), versionAttribute+file.name, nil); !errors.Is(err, unix.ENODATA) {
		t.Errorf("got %v, want the previous version removed", err)
	}
	if mark.Close(); file.recordVersion(mark) == nil {
		t.Error("got no error for a version that can be neither stored nor removed")
	}
}

func TestVersionIsRecordedOnlyWhenItChanges(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	file, err := openDiskFile(l.Path(0), l.layout[0])
	check.Must(t, err)
	defer file.Close()
	mark, err := os.Create(volume.ForTest(t, volume.MinSize).Dir() + "/" + replicaMark)
	check.Must(t, err)
	defer mark.Close()
	check.Must(t, file.recordVersion(mark))

	const immutable = 0x10
	flags, err := unix.IoctlGetInt(int(mark.Fd()), unix.FS_IOC_GETFLAGS)
	check.Must(t, errors.Join(err, unix.IoctlSetPointerInt(int(mark.Fd()), unix.FS_IOC_SETFLAGS, flags|immutable)))
	check.Must(t, file.recordVersion(mark))
	file.version.Load().Count++
	if err := file.recordVersion(mark); !errors.Is(err, unix.EPERM) {
		t.Errorf("got %v, want an error for an outdated version that stays", err)
	}
}

// A full XFS can overwrite the mark, but can neither set nor remove its attributes.
func TestFullDiskDirDoesNotFailACopyInAPool(t *testing.T) {
	xfs, layout := volume.XFSDir(t), []wire.Disk{{Target: "vda", Size: 2 * Block}}
	d, err := CreateDisksIn(xfs+"/guest/1", "a", layout, Pools{"vda": smallFileSystem(t, "64m") + "/guest" + PoolSuffix})
	check.Must(t, err)
	defer d.Close()
	f := &faulty{T: t, Disks: d, path: d.dir, layout: layout}
	check.Must(t, errors.Join(f.WriteHello(wire.Hello{Session: "a", Disks: layout}), f.commit(1, 0, Block, 'a')))
	f.flush()

	filler := fillUp(t, xfs)
	check.Must(t, f.commit(2, 0, Block, 'b'))
	f.wantState(Consistent)
	check.Must(t, f.seal())
	if !f.wantState(Consistent).touched {
		t.Error("got a bitmap resync for a copy whose version is not recorded")
	}

	check.Must(t, errors.Join(os.Truncate(filler, 0), f.commit(3, 0, Block, 'c'), f.Close()))
	if f.wantState(Consistent).touched {
		t.Error("got a checksum resync after the space has returned, want a bitmap")
	}
	check.Must(t, lowerCount(f.Path(0)))
	f.wantState(Unclean)
}

// The mark follows a commit later, so its samples are outdated if the process dies in between. In a pool without
// extended attributes, such as one on NFSv3, no count says so.
func TestKilledProcessLeavesABootableCopyInAPoolWithoutAttributes(t *testing.T) {
	for _, attributes := range []bool{true, false} {
		l := newLife(t, (*life).protect)
		withoutCount := func() {
			if !attributes {
				check.Must(t, unix.Removexattr(l.Path(0), countAttribute))
				l.files[0].version.Load().Count = 0
			}
		}
		withoutCount()
		check.Must(t, l.recordTimes())
		time.Sleep(20 * time.Millisecond) // The next write gets a later time.

		check.Must(t, l.fill(2, 'b'))
		l.Expect(2, l.pending)
		check.Must(t, l.Disks.commit(2)) // This leaves out catchUpMark.
		withoutCount()
		check.Must(t, l.crash())

		l.wantState(Consistent)
		if err := l.reopen(); err != nil {
			t.Errorf("attributes = %t: got %v and the state %v, want a copy that boots", attributes, err, Inspect(l.dir).State)
		}
	}
}

func TestVersionThatCannotBeReadIsAnError(t *testing.T) {
	l := newLife(t, (*life).protect)
	image := l.files[0].File
	err := l.failing("stat .*", unix.EIO, func() error {
		_, err := versionOf(image)
		return err
	})
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v for the image, want EIO", err)
	}
	if _, found, err := readVersion(l.root + "/vda.raw"); found || !errors.Is(err, unix.ENOENT) {
		t.Errorf("got %t and %v without a mark, want ENOENT", found, err)
	}

	check.Must(t, l.Close())
	if differs, err := (samples{{Length: 1}}).differFrom(image); differs || err == nil { // Zero is also the sum of no data.
		t.Errorf("got %t and %v for the samples, want only an error", differs, err)
	}
}

func TestFirstVersionThatDoesNotFitIsNoError(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	file, err := openDiskFile(l.Path(0), l.layout[0])
	check.Must(t, err)
	defer file.Close()
	mark, err := os.Create(l.root + "/" + replicaMark)
	check.Must(t, err)
	defer mark.Close()

	check.Must(t, inject.Calls([]int32{unix.SYS_FSETXATTR}, func(inject.Notification) unix.Errno { return unix.ENOSPC },
		func() { err = file.recordVersion(mark) }))
	check.Must(t, err)
}
