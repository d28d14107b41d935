package archive

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

func TestExport(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	g.fill(1, 1)
	first, err := Export(t.Context(), dir, g.source(), options(nil), func([]nbd.Export) error { return nil })
	check.Must(t, err)
	check.Must(t, errors.Join(first.CheckSums(), new(Verifier).Verify(t.Context(), first)))
	g.fill(2, 2)
	failed := errors.New("the program has failed")
	_, err = Export(t.Context(), dir, g.source(), options(chainOf(t, first)), func(disks []nbd.Export) error {
		flags := ""
		for block := range uint64(4) {
			hole, _ := disks[0].Contexts[nbd.Allocation](block)
			dirty, _ := disks[0].Contexts[nbd.Bitmap+SinceBitmap](block)
			flags += fmt.Sprint(hole, dirty, ";")
		}
		if want := "3 0;0 0;0 1;3 0;"; flags != want {
			t.Errorf("got the flags %s, want %s", flags, want)
		}
		got := make([]byte, 2)
		if _, err := disks[0].Data.ReadAt(got, 2*blockSize-1); err != nil || string(got) != "\x01\x02" {
			t.Errorf("got %v (%v), want [1 2]", got, err)
		}
		return failed
	})

	if last, _ := Last(dir, g.name, true); !errors.Is(err, failed) || last.Dir != first.Dir {
		t.Errorf("got %v and the last backup %s, want the program's error and %s", err, last.Dir, first.Dir)
	}
	wantError(t, "extend", chainOf(t, first).CanExtend(dir, MaxChain), "no images")
}

func TestExportNeedsAllChecksums(t *testing.T) {
	from := newGuest().source()
	from.Read = func(q apiv1.SnapshotRead) ([]byte, error) { return nil, map[bool]error{false: unix.EIO}[q.NextData] }
	_, err := Export(t.Context(), t.TempDir(), from, options(nil), func([]nbd.Export) error { return nil })
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

func TestExportClosesTheParentsChecksumsAndNeedsThem(t *testing.T) {
	g, dir, served := newGuest(), t.TempDir(), 0
	export := func(parent *Chain) (Backup, error) {
		return Export(t.Context(), dir, g.source(), options(parent), func([]nbd.Export) error { served++; return nil })
	}
	first, err := export(nil)
	check.Must(t, err)
	parent := chainOf(t, first)
	open := len(descriptorsIn(first.Dir))
	if _, err := export(parent); err != nil || len(descriptorsIn(first.Dir)) > open {
		t.Errorf("got %v, or a file of the parent that is still open", err)
	}

	check.Must(t, os.Remove(first.path("vda.sums")))
	if _, err := export(parent); err == nil || served != 2 {
		t.Errorf("got %v after %d exports, want an error instead of the third", err, served)
	}
}
