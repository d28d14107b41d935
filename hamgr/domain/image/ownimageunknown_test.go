package image

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/inject"
)

func TestImageStaysInPlaceWhileItsLocksAreUnknown(t *testing.T) {
	before := queryLock
	t.Cleanup(func() { queryLock = before })
	for failure, want := range map[unix.Errno]error{
		unix.EIO: unix.EIO, unix.ENOLCK: unix.ENOLCK, unix.ENOSYS: nil, unix.EOPNOTSUPP: nil,
	} {
		t.Run(failure.Error(), func(t *testing.T) {
			queryLock = func(*os.File, *unix.Flock_t) error { return failure }
			g := leftFile(t)
			if err := g.setAside(); !errors.Is(err, want) || g.own().IsAside != (want == nil) {
				t.Errorf("got %v and %+v, want %v, and the image set aside only without an error", err, g.own(), want)
			}
		})
	}
}

// A link to itself stands for a file or a directory that cannot be read.
func TestImageIsNotReclaimedWhileAnOverlayMayLieOnIt(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, overlay string) error
		want   string
	}{
		"the copy cannot be listed": {func(t *testing.T, overlay string) error {
			dir := filepath.Dir(overlay)
			return errors.Join(os.Rename(dir, t.TempDir()+"/7"), os.Symlink(dir, dir))
		}, "too many levels"},
		"its pool is not mounted": {func(t *testing.T, overlay string) error {
			return errors.Join(os.Remove(overlay), os.Symlink(t.TempDir()+"/mover"+storage.PoolSuffix+"/vda.qcow2", overlay))
		}, "mounted"},
		"the overlay is gone": {change: func(t *testing.T, overlay string) error {
			return errors.Join(os.Remove(overlay), os.Symlink(t.TempDir()+"/gone", overlay))
		}},
		"only the owner's notes remain": {change: func(_ *testing.T, overlay string) error {
			return os.Rename(overlay, filepath.Dir(overlay)+".txt")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			must(t, g.setAside())
			must(t, c.change(t, g.overlay()))
			wantError(t, g.reclaim(), c.want)
		})
	}
}

func TestImageIsReclaimedOnlyBelowAKnownReplica(t *testing.T) {
	g := leftFile(t)
	must(t, g.setAside())
	overlay := g.overlay()
	writeImage(t, filepath.Dir(overlay)+"/replica")
	var err error
	must(t, inject.Files(filepath.Dir(overlay), failWithEIO(inject.Call{Name: "stat", Path: "replica"}), func() { err = g.reclaim() }))
	wantError(t, err, overlay)
	must(t, g.reclaim())
}

func TestOverlayOfUnknownSizeIsNotMergedAutomatically(t *testing.T) {
	o := ownOverlay{overlay: overlay{path: t.TempDir() + "/vda.own.qcow2", base: t.TempDir(), own: Own{Format: "qcow2"}}}
	_, err := o.checkAutomatic(t.Context())
	wantError(t, err, "no such file")
}

func TestSessionKeepsTheRecordOfAnImageThatItCannotExamine(t *testing.T) {
	g := leftFile(t)
	i, err := g.h.Inspect(t.Context(), "mover")
	must(t, errors.Join(err, os.Rename(g.path, g.path+".away"), os.Symlink(g.path, g.path)))
	session := func(path string) error {
		return RecordOwn(t.Context(), g.h, i, []Disk{{Target: "vda", Image: Image{Path: path, Format: "raw"}}}, 1)
	}
	wantError(t, session(g.path), "identify the image")
	if r, err := LoadOwn(g.h, g.uuid); len(r.Images) != 1 || g.own().Path != g.path {
		t.Fatalf("got %+v and %v, want the earlier record", r, err)
	}

	wantError(t, session(g.path+".other"), "identify the image")
	g.wantNoRecord()
}

func TestShortStallDoesNotCostTheRecord(t *testing.T) {
	g := leftFile(t)
	g.replicate()
	i, err := g.h.Inspect(t.Context(), "mover")
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		const stall = 3 * storageid.Patience
		_, err := storageid.Call(t.Context(), g.path, func() (any, error) { return <-time.After(stall), nil })
		wantError(t, err, "not responding")
		err = RecordOwn(t.Context(), g.h, i, []Disk{{Target: "vda", Image: Image{Path: g.path, Format: "raw"}}}, 1)
		time.Sleep(stall)
		must(t, err)
	})
	must(t, g.setAside())
	g.wantAside()
}

func TestLentImageIsNotMistakenForAnotherFile(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := offOnItsOverlay(t)
		defer g.lend().End(t.Context())
		calls.failing(t, inject.Call{Name: "statx", Path: g.own.Name}, func() {
			if taken, _ := g.left().tryTidy(g.host, true); len(taken) > 0 {
				t.Errorf("got %+v, want no name to be reported", taken)
			}
		})
		g.wantBase(g.own.Path) // QEMU is about to open it.
	})
}

func TestUnreadableHeaderDoesNotHideADataFile(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_PREAD64, "read", -1)
		h, path := recordHost(t), realTempDir(t)+"/web.qcow2"
		must(t, os.WriteFile(path, qcow2.Header{Features: 1 << 2}.Bytes(), 0o600))
		session := func() error {
			return recordSession(t, h, fileDisk("vda", path), Disk{Target: "vda", Image: Image{Path: path, Format: "qcow2"}})
		}
		must(t, session())
		calls.failing(t, inject.Call{Name: "read", Path: path}, func() { wantError(t, session(), "input/output error") })
		if got := recordedImages(t, h, "u"); len(got) != 1 || got[0].Unfit == "" {
			t.Errorf("got %+v, want an image on which no overlay can lie", got)
		}
	})
}
