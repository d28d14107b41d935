package storage

import (
	"bytes"
	"errors"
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

func (o *overBase) rewrite() error {
	return AddOverlays(o.Context(), o.dir, o.layout(), nil, Bases{ownBase}, []string{"vda"})
}

func TestOverlayThatAnotherProgramHasChangedIsNotRewritten(t *testing.T) {
	l := newOwnLayout(4 * mib)
	for name, c := range map[string]struct {
		at   uint64
		data []byte
		want string
	}{
		"its version":           {7, []byte{2}, "version 3"},
		"its cluster size":      {23, []byte{16}, "changed the header"},
		"its size":              {31, []byte{1}, "changed the header"},
		"its level 1 table":     {39, []byte{0}, "changed the header"},
		"its features":          {79, []byte{0x11}, "changed the header"},
		"the name of its base":  {8, []byte{1}, "EOF"},
		"a compressed cluster":  {l.l2 * cluster, []byte{0x40}, "compressed"},
		"a table beyond itself": {40, []byte{1}, "EOF"},
	} {
		o := ranFromOverlay(t)
		overwrite(t, o.Path(0), int64(c.at), c.data)
		before := content(t, o.Path(0))
		if err := o.rewrite(); err == nil || !strings.Contains(err.Error(), c.want) || !bytes.Equal(content(t, o.Path(0)), before) {
			t.Errorf("%s: got %v, want %q and an unchanged file", name, err, c.want)
		}
	}
}

func TestFailedRewriteKeepsTheOverlay(t *testing.T) {
	for _, failing := range []string{"poll", "stat"} {
		o := newOverBase(t, halfEmpty())
		o.commit(data(0, 0, 'a', mib), data(0, mib, 'b', mib), data(0, 2*mib, 'c', mib)) // That takes several steps.
		check.Must(t, errors.Join(o.Freeze(2), o.Sync(), o.Close()))
		before, formatted := content(t, o.Path(0)), false
		queues.Clear()

		var err error
		check.Must(t, inject.Files(o.dir, func(call inject.Call) unix.Errno {
			isNew := strings.HasSuffix(call.Path, stagingSuffix)
			if isNew && formatted && call.Name == failing {
				return unix.EIO
			}
			formatted = formatted || isNew && call.Name == "write"
			return 0
		}, func() { err = o.rewrite() }))
		if !errors.Is(err, unix.EIO) || !bytes.Equal(content(t, o.Path(0)), before) {
			t.Errorf("each %s fails: got %v, want EIO and an unchanged file", failing, err)
		}
	}
}

func TestRewriteReadsOnlyTheTablesThatAreInUse(t *testing.T) {
	const size = 64 * perTable * cluster
	dir, disks := t.TempDir(), []wire.Disk{{Target: "vda", Size: size}}
	check.Must(t, AddOverlays(t.Context(), dir, disks, nil, Bases{ownBase}, nil))
	overwrite(t, ImageIn(dir, "vda"), int64(newOwnLayout(size).l1*cluster), make([]byte, 8)) // QEMU has freed a table.

	reads := 0
	check.Must(t, decidingReads(t, func(read int) unix.Errno {
		reads = read
		return 0
	}, func() error { return AddOverlays(t.Context(), dir, disks, nil, Bases{ownBase}, []string{"vda"}) }))
	if reads > 4 {
		t.Errorf("got %d reads of an empty overlay, want only those of its header and its level 1 table", reads)
	}
}

// The guest has run from a raw copy of vdb, and from its owner's image as vda.
func TestEmptyOverlayIsAddedBesideARawImage(t *testing.T) {
	for _, inPool := range []bool{false, true} {
		disks := []wire.Disk{{Target: "vda", Size: Block}, {Target: "vdb", Size: Block}}
		d, err := CreateDisksIn(t.TempDir()+"/1", "a", disks[1:], nil)
		check.Must(t, err)
		d.Expect(1, 0)
		check.Must(t, errors.Join(d.Commit(1), d.Freeze(2), d.Sync(), d.Close()))
		pools, base := Pools{}, ownBase
		if base.Version.Size = 7; inPool {
			pools["vda"] = t.TempDir() + "/guest" + PoolSuffix
		}

		overlay := filepath.Join(d.dir, OwnOverlayName("vda"))
		check.Must(t, os.WriteFile(overlay+stagingSuffix, []byte("left by a crash"), 0o600))
		for _, ranFrom := range [][]string{nil, {"vda"}} {
			check.Must(t, AddOverlays(t.Context(), d.dir, disks, pools, Bases{base}, ranFrom))
			_, record, err := BaseOf(overlay)
			if got := poolOf(overlay); (got != "") != inPool || record.BaseVersion != base.Version || err != nil {
				t.Errorf("got the pool %q and the record %+v (%v), want one in a pool: %t, and %+v", got, record, err, inPool, base.Version)
			}
			pools = nil // An overlay stays where it is.
		}
		check.Must(t, Demote(d.dir, wire.Hello{Session: handover.Session, Disks: disks}, time.Now()))
		if info := Inspect(d.dir); info.State != Consistent || !slices.Equal(info.Bases, Bases{base}) {
			t.Errorf("got %+v, want a consistent replica over the base", info)
		}
	}
}

func TestOverlayIsNotAddedBesideAnotherImageOfItsDisk(t *testing.T) {
	for name, ranFrom := range map[string][]string{"vda.raw": nil, "vdb.raw": {"vda"}} {
		dir := t.TempDir()
		put(t, dir, name)
		err := AddOverlays(t.Context(), dir, []wire.Disk{{Target: "vda", Size: Block}}, nil, Bases{ownBase}, ranFrom)
		if err == nil || !strings.Contains(err.Error(), "another image") {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}

func TestOverlayIsNotAddedWithoutTheRecordOfItsBase(t *testing.T) {
	dir, base := t.TempDir(), ownBase
	base.Version.Size = 7
	_, err := failingCall(t, unix.SYS_SETXATTR, unix.ENOSPC, func() error {
		return AddOverlays(t.Context(), dir, []wire.Disk{{Target: "vda", Size: Block}}, nil, Bases{base}, nil)
	})
	if images, _ := filepath.Glob(dir + "/vda*"); !errors.Is(err, unix.ENOSPC) || len(images) > 0 {
		t.Errorf("got %v and the files %q, want ENOSPC and none", err, images)
	}
}

// copyIntoOverlay returns a copy into an empty overlay in dir. Its source has a cluster of 'a' at offset 0.
func copyIntoOverlay(t *testing.T, dir string, size uint64) *clusterCopy {
	check.Must(t, os.WriteFile(dir+"/from", bytes.Repeat([]byte{'a'}, cluster), 0o600))
	from, fromErr := os.Open(dir + "/from")
	to, toErr := os.Create(dir + "/to")
	t.Cleanup(func() { from.Close(); to.Close() })
	l := newOwnLayout(size)
	check.Must(t, errors.Join(fromErr, toErr, l.format(to, size, ownBase.Image)))
	target, err := rewriteTarget(to, &l)
	check.Must(t, err)
	return &clusterCopy{from: from, to: target, size: size, buf: make([]byte, cluster)}
}

func tableEntryWith(data, zeroes uint32) []byte {
	return be.AppendUint32(be.AppendUint32(make([]byte, 8), zeroes), data)
}

func TestDiscardedClustersAreRewrittenInRuns(t *testing.T) {
	c := copyIntoOverlay(t, t.TempDir(), 2*atOnce*cluster)
	discarded := tableEntryWith(0, 1<<32-1)
	for _, step := range []struct {
		first, count uint64
		want         extent // in clusters
	}{
		{1, 2, extent{1, 2}}, {4, atOnce, extent{4, atOnce}}, {atOnce + 4, 1, extent{atOnce + 4, 1}},
		{2 * atOnce, 1, extent{atOnce + 4, 1}}, // That is beyond the disk.
	} {
		for n := range step.count {
			check.Must(t, c.copy(t.Context(), (step.first+n)*cluster, discarded))
		}
		if want := (extent{step.want.offset * cluster, step.want.length * cluster}); c.zeroes != want {
			t.Errorf("got the run %v, want %v", c.zeroes, want)
		}
	}

	c.to.File.Close()
	if err := c.copy(t.Context(), 0, discarded); err == nil {
		t.Error("got no error after the previous run could not be written")
	}
}

func TestRewriteReadsOnlyClustersWithData(t *testing.T) {
	c := copyIntoOverlay(t, t.TempDir(), cluster)
	c.from.Close()
	check.Must(t, errors.Join(c.copy(t.Context(), 0, tableEntryWith(0, 0)), c.copy(t.Context(), 0, tableEntryWith(0, 1))))
	if err := c.copy(t.Context(), 0, tableEntryWith(1, 0)); err == nil || c.copied != 1 {
		t.Errorf("got %v after %d clusters, want an error after the one with zeroes", err, c.copied)
	}
}

func TestSectorOfZeroesHidesTheDataThatQEMUHasLeftInIt(t *testing.T) {
	c := copyIntoOverlay(t, t.TempDir(), cluster)
	check.Must(t, c.copy(t.Context(), 0, tableEntryWith(1, 2)))
	q := qcow2Image{t, content(t, c.to.Name())}
	if q.read(0)[0] != 'a' || !bytes.Equal(q.read(sector), make([]byte, sector)) || q.read(2*sector) != nil {
		t.Errorf("got %.1q, %.1q and %.1q, want data, zeroes and nothing", q.read(0), q.read(sector), q.read(2*sector))
	}
}

func TestLongRewriteIsFlushedAndLeavesTheReserve(t *testing.T) {
	for name, c := range map[string]struct {
		space   string
		copied  int
		failing string
		want    error
	}{
		"within a batch":     {"32m", 0, "flush", nil},
		"after a batch":      {"128m", rewriteBatch - 1, "flush", unix.EIO},
		"a step has failed":  {"128m", rewriteBatch - 1, "poll", unix.EIO},
		"space is short":     {"32m", rewriteBatch - 1, "", unix.ENOSPC},
		"space is not known": {"32m", rewriteBatch - 1, "stat", nil},
	} {
		dir := smallFileSystem(t, c.space)
		rewrite := copyIntoOverlay(t, dir, 3*mib)
		check.Must(t, rewrite.to.write(data(0, 0, 'b', 3*mib))) // That is more than one step on a new device.
		queues.Delete(rewrite.to.on)
		rewrite.copied = c.copied
		var err error
		check.Must(t, inject.Files(dir, func(call inject.Call) unix.Errno {
			return map[string]unix.Errno{c.failing: unix.EIO}[call.Name]
		}, func() { err = rewrite.copy(t.Context(), 0, tableEntryWith(1, 0)) }))
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
