package image

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// sampledDevice is an image of 64 GiB that records how it is read. It finds no data by seeking.
type sampledDevice struct {
	full    bool
	latency time.Duration
	offsets map[int64]bool
	reads   int
	seeks   int // for data
}

func (d *sampledDevice) ReadAt(p []byte, offset int64) (int, error) {
	time.Sleep(d.latency)
	d.reads, d.offsets[offset] = d.reads+1, true
	if d.full {
		p[0] = 1
	}
	return len(p), nil
}

func (d *sampledDevice) Seek(_ int64, whence int) (int64, error) {
	if whence == io.SeekEnd {
		return 64 << 30, nil
	}
	d.seeks++
	return 0, unix.ENXIO
}

func TestCostOfAFingerprint(t *testing.T) {
	for name, c := range map[string]struct {
		device             sampledDevice
		least, most, seeks int
	}{
		"a full image":       {sampledDevice{full: true}, fingerprintBlocks, 2 * fingerprintBlocks, 0},
		"an empty image":     {sampledDevice{}, maxSamples, maxSamples, maxSamples / 2},
		"a slow device":      {sampledDevice{latency: sampleTime / 100}, 100, 101, 0},
		"a very slow device": {sampledDevice{latency: sampleTime}, minSamples, minSamples, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &c.device
			d.offsets = map[int64]bool{}
			_, err := sampleSums(d)
			must(t, err)
			if d.reads < c.least || d.reads > c.most || d.seeks != c.seeks || len(d.offsets) < d.reads*3/4 {
				t.Errorf("%s: got %d reads of %d blocks and %d seeks, want %d to %d spread reads and %d seeks",
					name, d.reads, len(d.offsets), d.seeks, c.least, c.most, c.seeks)
			}
		})
	}
}

func TestImageIsReadWithoutReadaheadAndClosed(t *testing.T) {
	dir := realTempDir(t)
	path := newFile(t, filepath.Join(dir, "disk"))
	var advice []uint64
	var err error
	must(t, inject.Calls([]int32{unix.SYS_FADVISE64}, func(n inject.Notification) unix.Errno {
		advice = append(advice, n.Args[3])
		return unix.ESPIPE
	}, func() { _, err = readImage(path, func(f *os.File) (fs.FileInfo, error) { return f.Stat() }) }))
	if open := openFilesIn(t, dir); err != nil || open > 0 || !slices.Equal(advice, []uint64{unix.FADV_RANDOM}) {
		t.Errorf("got %v, %d open files and the advice %v, want only FADV_RANDOM", err, open, advice)
	}
}

func TestOnlyAnImageWithAPathHasAFingerprint(t *testing.T) {
	g, path := guestWithData(t)
	t.Chdir(filepath.Dir(path))
	info, err := os.Stat("disk")
	must(t, err)
	_, err = takeFingerprint("disk", info, "")
	wantError(t, err, "not an absolute path")

	c := comparison{record: diskRecord{
		Disks:        map[string]Image{"vda": {Path: "disk"}},
		Fingerprints: map[string]fingerprint{"disk": g.record().Fingerprints[path]},
	}}
	if prints, _ := c.nextFingerprints(); prints != nil {
		t.Errorf("got %+v, want none", prints)
	}
}

// The record then has only the fingerprint of the running guest.
func TestImageErasedAfterAnUnseenShutdownIsNoticed(t *testing.T) {
	g, path := guestWithData(t)
	g.isReplaced(g.during(virt.Run{ID: "first"}, true))
	must(t, os.Truncate(path, 0))
	c := comparison{record: g.record()}
	if next, lost := c.followData(path); !lost || !reflect.DeepEqual(next, c.record.Fingerprints[path]) {
		t.Errorf("got lost = %t and %+v, want true and the earlier fingerprint", lost, next)
	}
}

func TestExactCopyBecomesTheGuestsImage(t *testing.T) {
	g, path := guestWithData(t)
	runBeside(t, path, "cp -a disk new; mv new disk")
	g.report(false)
	writeData(t, path, 2, 20)
	if g.isReplaced(g.during(virt.Run{ID: "next"}, true)) {
		t.Error("got replaced images, want an edit of the copy")
	}
}

func TestFailedReadChangesNoFingerprint(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		run    virt.Run
		change func(*fingerprint)
	}{
		"only the comparison fails": {"touch -d @1 disk", virt.Run{}, func(p *fingerprint) { p.Of.Name += ".missing" }},
		"the image was missing":     {"rm disk; mkdir disk", virt.Run{}, func(p *fingerprint) { p.Missed = true }},
		"the guest has arrived":     {"rm disk; mkdir disk", virt.Run{ID: "next", Migrated: true}, func(*fingerprint) {}},
		"its storage is gone too":   {"rm disk", virt.Run{}, func(p *fingerprint) { p.Missed, p.Of.Mount = true, "/missing" }},
	} {
		t.Run(name, func(t *testing.T) {
			g, path := guestWithData(t)
			runBeside(t, path, c.script)
			r := g.record()
			last := r.Fingerprints[path]
			c.change(&last)
			r.Fingerprints[path] = last
			if next, lost := (comparison{record: r, run: c.run}).followData(path); lost || !reflect.DeepEqual(next, last) {
				t.Errorf("got lost = %t and %+v, want false and %+v", lost, next, last)
			}
		})
	}
}

// The right file may still come back. The guest's other disk gets a new fingerprint meanwhile.
func TestLossDoesNotReplaceTheImagesOfAStoppedGuest(t *testing.T) {
	g, path := guestWithData(t)
	must(t, os.Truncate(path, 0))
	c := comparison{record: g.record()}
	c.record.Fingerprints = map[string]fingerprint{path: c.record.Fingerprints[path]}
	for _, before := range []bool{false, true} {
		report := apiv1.GuestDisks{Domain: "g1", Replaced: before}
		if must(t, c.checkData(t.Context(), g.h, &report)); report.Replaced != before {
			t.Errorf("got replaced = %t, want it unchanged", report.Replaced)
		}
	}
}

func TestLossIsReportedAlthoughTheRecordIsReadOnly(t *testing.T) {
	check.NeedRoot(t)
	g, path := guestWithData(t)
	must(t, errors.Join(os.Truncate(path, 0), KeepReplica(t.Context(), g.h, "g1")))
	dir := recordDir(g.h)
	must(t, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	must(t, unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	if report, err := CheckNewest(t.Context(), g.h, "g1", ranHere, "h1", false); !errors.Is(err, ErrNotRecorded) || report.Whole() {
		t.Errorf("got %+v and %v, want the loss and ErrNotRecorded", report, err)
	}
}
