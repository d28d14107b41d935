package image

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestSamplesFindTheDataOfAnImage(t *testing.T) {
	for name, c := range map[string]struct {
		data       []int64 // in MiB
		size, from int64
		want       int // at least so many samples at or after from
	}{
		"a full image":          {[]int64{0, 1, 2, 3, 4, 5, 6, 7}, 8 << 20, 4 << 20, fingerprintBlocks / 4},
		"data at the beginning": {[]int64{0}, 64 << 30, 0, fingerprintBlocks},
		"data in the middle":    {[]int64{40000}, 64 << 30, 0, fingerprintBlocks / 2},
	} {
		path := filepath.Join(t.TempDir(), "disk")
		for _, mib := range c.data {
			writeData(t, path, 1, mib)
		}
		must(t, os.Truncate(path, c.size))
		synctest.Test(t, func(t *testing.T) { // A slow machine must not look like a slow device.
			sums, err := readImage(path, sampleSums)
			must(t, err)
			got := 0
			for offset := range sums {
				if offset%fingerprintBlock != 0 {
					t.Errorf("%s: got a sample at %d, want whole blocks", name, offset)
				}
				if offset >= c.from {
					got++
				}
			}
			if got < c.want || len(sums) > fingerprintBlocks {
				t.Errorf("%s: got %d samples, and %d from byte %d on, want %d there", name, len(sums), got, c.from, c.want)
			}
		})
	}
}

func TestUnreadableImageDoesNotCountAsEmpty(t *testing.T) {
	writeOnly, err := os.OpenFile(filepath.Join(t.TempDir(), "disk"), os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	defer writeOnly.Close()
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	defer w.Close()
	for f, want := range map[*os.File]error{writeOnly: unix.EBADF, r: unix.ESPIPE} {
		if sums, err := sampleSums(f); !errors.Is(err, want) {
			t.Errorf("got %v and %v, want %v", sums, err, want)
		}
	}
	if _, err := readImage(filepath.Join(t.TempDir(), "missing"), sampleSums); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want %v", err, os.ErrNotExist)
	}
}

func TestFingerprintStaysUnlessTheGuestsDataWasRead(t *testing.T) {
	for _, script := range []string{
		"true", "rm disk; mkdir disk", "rm disk; ln -s disk disk", "dd if=/dev/urandom of=disk conv=notrunc bs=128K seek=160 count=1",
	} {
		t.Run(script, func(t *testing.T) {
			g, path := guestWithData(t)
			runBeside(t, path, script)
			c := comparison{record: g.record()}
			if next, lost := c.followData(path); lost || !reflect.DeepEqual(next, c.record.Fingerprints[path]) {
				t.Errorf("got lost = %t and %+v, want false and the earlier fingerprint", lost, next)
			}
		})
	}
}

func TestImageWithoutKnownDataLosesNone(t *testing.T) {
	dir := t.TempDir()
	empty, missing := newFile(t, filepath.Join(dir, "empty")), filepath.Join(dir, "missing")
	must(t, os.Truncate(empty, 0))
	c := comparison{record: diskRecord{Disks: map[string]Image{"vda": {Path: empty}, "vdb": {Path: missing}}}}
	prints, lost := c.nextFingerprints()
	if p := prints[empty]; len(prints) != 1 || p.Sums != nil || !p.Content.Final || lost != nil {
		t.Errorf("got %+v and the loss of %q, want a final fingerprint without sums, and none of the missing image", prints, lost)
	}

	c.record.Fingerprints, c.record.Run, c.run.ID = prints, "next", "next"
	if prints, _ = c.nextFingerprints(); prints[empty].Run != "next" || prints[empty].Content.Final {
		t.Errorf("got %+v, want the fingerprint of an image in use", prints)
	}
	must(t, os.Remove(empty))
	if _, lost = c.nextFingerprints(); lost != nil {
		t.Errorf("got the loss of %q at a start, want none", lost)
	}
}

func TestLossIsTheErrorOnlyOfAStoppedGuestsDiskWithoutAnother(t *testing.T) {
	g, path := guestWithData(t)
	must(t, os.Truncate(path, 0))
	c := comparison{record: g.record()}
	for _, test := range []struct {
		running            bool
		path, before, want string
	}{
		{false, path, "", errDataLost.Error()}, {false, path, "stalled", "stalled"}, {false, "/other", "", ""}, {true, path, "", ""},
	} {
		report := apiv1.GuestDisks{Domain: "g1", Running: test.running}
		report.Disks = []apiv1.DiskFile{{Newest: test.path, Error: test.before}}
		must(t, c.checkData(t.Context(), g.h, &report))
		if got := report.Disks[0].Error; got != test.want {
			t.Errorf("%+v: got the error %q", test, got)
		}
	}
}

func TestSlowerCheckKeepsTheFingerprintsOfAFasterOne(t *testing.T) {
	g, path := guestWithData(t)
	slower := g.during(virt.Run{ID: "first"}, true)
	g.isReplaced(g.during(virt.Run{ID: "second"}, true))
	g.isReplaced(slower)
	if got := g.record().Fingerprints[path].Run; got != "second" {
		t.Errorf("got a fingerprint of the %s run, want the second", got)
	}
}

func TestUnchangedFingerprintsAreNotWrittenAgain(t *testing.T) {
	g, _ := guestWithData(t)
	must(t, RecordShutdown(t.Context(), g.h, "g1"))
	path, longAgo := recordPath(g.h, "g1"), time.Unix(1, 0)
	must(t, os.Chtimes(path, longAgo, longAgo))

	must(t, RecordShutdown(t.Context(), g.h, "g1"))
	must(t, comparison{record: g.record()}.checkData(t.Context(), g.h, &apiv1.GuestDisks{Domain: "g1"}))
	info, err := os.Stat(path)
	must(t, err)
	if !info.ModTime().Equal(longAgo) {
		t.Error("the record was written again")
	}
}

func TestOnlyALossBeforeASessionKeepsTheReplica(t *testing.T) {
	known := map[string]Image{"vda": {}}
	for name, c := range map[string]struct {
		record          diskRecord
		replaced, later bool
	}{
		"the guest is off":  {diskRecord{Disks: known}, true, true},
		"the same images":   {diskRecord{Disks: known}, false, false},
		"there's no record": {diskRecord{}, true, false},
	} {
		now, later := comparison{record: c.record, last: LastRun{AwaitsSession: true}}.whenToKeep(c.replaced)
		if now != c.replaced || later != c.later {
			t.Errorf("%s: got %t and %t, want %t and %t", name, now, later, c.replaced, c.later)
		}
	}
}

func TestUnknownJobDoesNotEndAMerge(t *testing.T) {
	h := moveHost(t)
	startGuest(t, h, fileDisk("vda", "/a.raw"))
	if !hasNoJob(t.Context(), h, "mover", "vda") {
		t.Error("got a job on an idle disk, want none")
	}
	closed, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	closed.Close()
	if hasNoJob(t.Context(), closed, "mover", "vda") {
		t.Error("got no job without libvirt, want that to be unknown")
	}
}
