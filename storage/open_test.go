package storage

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// A merge can take minutes, and a session whose disks are the same can begin without its end.
func TestOpenWaitsForAMergeOnlyIfTheDisksHaveChanged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*wire.Disk)
		merged bool
	}{
		"the same": {func(d *wire.Disk) { d.Allocated++ }, false},
		"grown":    {func(d *wire.Disk) { d.Size += Block }, true},
		"replaced": {func(d *wire.Disk) { d.Target = "vdc" }, true},
	} {
		l := newLife(t, (*life).stage, (*life).Close)
		info := Inspect(l.dir)
		c.change(&l.layout[1])
		if err := finishMerge(l.dir, &info, l.layout); err != nil || (info.note.Later == "") != c.merged {
			t.Errorf("%s: got %v and the mark %+v, want merged = %t", name, err, info.note, c.merged)
		}
		l.wantBootable()
	}
}

func TestResumeFailsIfTheMergeCannotBeFinished(t *testing.T) {
	l := newLife(t, (*life).stage, (*life).Close)
	err := l.failing("open vdb.raw.later", unix.EIO, func() error { return l.adopt(resumeAfter(l.dir, "b", "c", l.layout[:1])) })
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
	l.wantBootable()
}

func TestUnmergedCopyIsResumedWithoutItsHello(t *testing.T) {
	l := newLife(t, (*life).stage, (*life).Close, (*life).RemoveHello)
	check.Must(t, l.adopt(resumeAfter(l.dir, "b", "c", l.layout)))
	check.Must(t, l.Freeze(0))
	if got := content(t, l.Path(1))[0]; got != 'b' {
		t.Errorf("got %q, want the last commit", got)
	}
}

func TestSessionIsRefusedUntilThePreviousResyncIsRecorded(t *testing.T) {
	l := newLife(t, (*life).stage, (*life).Close)
	err := l.failing("open .flushed.new", unix.ENOSPC, func() error { return l.adopt(resumeAfter(l.dir, "b", "c", l.layout)) })
	if !errors.Is(err, errMergePaused) {
		t.Errorf("got %v, want %v", err, errMergePaused)
	}
	l.wantBootable()
}

// Until a copy is sealed, its images are expected to change after a flush.
func TestPooledCopyIsResumedAfterItsOwnWrites(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.fill(2, 'b'), l.commit(2), shiftTime(l.Path(0), time.Hour), l.Close()))
	check.Must(t, l.resume())
}

func TestCopyThatIsOpenedForABootOutranksResyncs(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	d, err := Open(l.dir, OpenOptions{Session: "a", Disks: l.layout})
	check.Must(t, err)
	defer d.Close()
	if got := d.space.Load().priority; got != PriorityReplica {
		t.Errorf("got the priority %d, want %d", got, PriorityReplica)
	}
}

func TestOpenRemovesWhatAKilledProcessHasLeft(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	leftovers := []string{".flushed.new1", "." + manifestName + ".new2", "vda.raw.later", "vdb.raw.later"}
	put(t, l.dir, leftovers...)
	if err := l.failing("remove vda.raw.later", unix.EIO, l.reopen); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
	check.Must(t, l.reopen())
	l.wantExists(false, leftovers...)
	l.wantBootable()
}

// Without the entry, a replica whose mark was deleted would pass for a copy that an older release has promoted.
func TestManifestOfAnOlderReleaseIsCompleted(t *testing.T) {
	demote := func(l *life) error {
		return cmp.Or(Promote(l.dir), Demote(l.dir, wire.Hello{Session: "a", Disks: l.layout}, time.Now()))
	}
	for _, use := range []func(*life) error{(*life).reopen, demote} {
		l := newLife(t, (*life).protect, (*life).Close)
		check.Must(t, writeManifest(l.dir, []string{"vda.raw", "vdb.raw"}))
		if err := l.failing("rename "+manifestName, unix.EIO, func() error { return use(l) }); !errors.Is(err, unix.EIO) {
			t.Errorf("got %v, want EIO", err)
		}
		check.Must(t, use(l))
		if names, _, err := readManifest(l.dir); !slices.Contains(names, promotedMark) {
			t.Errorf("got the list %q (%v), want %s in it", names, err, promotedMark)
		}
	}
}

func TestNewReplicaListsTheMarkOfItsPromotion(t *testing.T) {
	l := newLife(t, (*life).protect)
	if names, _, err := readManifest(l.dir); !slices.Contains(names, promotedMark) {
		t.Errorf("got the list %q (%v), want %s in it", names, err, promotedMark)
	}
}

// Only a power cut can leave table entries without their data, and only a flush that says so has recorded the tables.
func TestOverlayKeepsItsTablesUnlessTheyAreInDoubt(t *testing.T) {
	for name, c := range map[string]struct{ reboot, recorded, want bool }{
		"daemon restart":   {false, true, true},
		"an older release": {true, false, true},
		"power cut":        {true, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t)
			check.Must(t, errors.Join(l.create(&wire.Image{File: "base", Format: "raw"}), l.commit(1), l.flush()))
			check.Must(t, errors.Join(l.fill(2, 'b'), l.commit(2), l.Close()))
			check.Must(t, flushRecordIn(l.dir).Store(flushRecord{Session: "a", Until: time.Now(), Tables: c.recorded}))
			if c.reboot {
				check.Must(t, edit(filepath.Join(l.dir, replicaMark), BootID(), "earlier"))
			}
			check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: "a", Disks: l.layout, Stale: true})))
			if got, err := l.files[0].overlay.coversAny(l.files[0].File, 0, sector); got != c.want {
				t.Errorf("got the unflushed write = %t (%v), want %t", got, err, c.want)
			}
		})
	}
}

// The process was killed between the mark and the hello. The next session would overwrite the latter.
func TestInterruptedSwitchOfTheHelloIsCompleted(t *testing.T) {
	l := newLife(t, (*life).stage, (*life).mergeOnce, (*life).Close)
	check.Must(t, os.Rename(string(helloIn(l.dir, "")), string(helloIn(l.dir, stagingSuffix))))
	check.Must(t, errors.Join(helloIn(l.dir, "").Store(wire.Hello{Session: "a"}), l.reopen()))
	if h, _, err := helloIn(l.dir, "").Load(); h.Session != "b" {
		t.Errorf("got the hello of session %q (%v), want b", h.Session, err)
	}
	l.wantExists(false, helloName+stagingSuffix)
}

func TestUndescribedCopyIgnoresTheHelloOfAResync(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close, (*life).RemoveHello)
	check.Must(t, errors.Join(l.resume(), l.Close(), helloIn(l.dir, stagingSuffix).Store(wire.Hello{Session: "b"})))
	check.Must(t, l.adopt(resumeAfter(l.dir, "a", "c", l.layout)))
	l.wantExists(false, helloName)
}

func TestGrownImageMustKeepItsNewSize(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	l.layout[1].Size += Block
	check.Must(t, errors.Join(l.resume(), os.Truncate(l.Path(1), 2*Block)))
	if err := l.Check(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
}

// A later mark would record the restored image as hamgr's own.
func TestAlteredCopyIsNotOpenedUntilItIsMarkedUnclean(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	check.Must(t, lowerCount(l.Path(0)))
	err := l.failing("write "+replicaMark, unix.EIO, func() error {
		return l.adopt(Open(l.dir, OpenOptions{Session: "a", Disks: l.layout, Stale: true}))
	})
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}
