package archive

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestRepairedBackupLosesItsMark(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	base, top := g.night(t, dir, 1), g.night(t, dir, 2)
	away := filepath.Join(t.TempDir(), "base")
	check.Must(t, os.Rename(base.Dir, away))
	wantError(t, "verify", new(Verifier).Verify(t.Context(), top), "needs the earlier backup")
	check.Must(t, os.Rename(away, base.Dir))
	wantError(t, "extend", chainOf(t, top).CanExtend(dir, MaxChain), "marked as damaged")
	check.Must(t, new(Verifier).Verify(t.Context(), top))
	check.Must(t, chainOf(t, top).CanExtend(dir, MaxChain))
}

func TestDamageIsMarkedWhereItBegins(t *testing.T) {
	for _, c := range []struct {
		name, file string
		backup     int
		at         int64
		want       []bool
	}{
		{"header of the base", "vda.qcow2", 0, 0, []bool{true, false, true}},
		{"table in the middle", "vda.qcow2", 1, 2 * blockSize, []bool{false, true, true}},
		{"checksums of the newest", "vda.sums", 2, 0, []bool{false, false, true}},
	} {
		dir, g := t.TempDir(), newGuest()
		all := []Backup{g.night(t, dir, 1), g.night(t, dir, 2), g.night(t, dir, 3)}
		patch(t, all[c.backup].path(c.file), c.at, make([]byte, 64))
		_, err := restored(t, all[2])
		var marked []bool
		for _, b := range all {
			marked = append(marked, b.knownDamage() != nil)
		}
		if !slices.Equal(marked, c.want) {
			t.Errorf("%s: got the marks %v after %v, want %v", c.name, marked, err, c.want)
		}
	}
}

func TestDamageIsMarkedOnAFullFileSystem(t *testing.T) {
	b := Backup{Dir: volume.ForTest(t, volume.MinSize).Dir()}
	filler, err := os.Create(b.path("filler"))
	check.Must(t, err)
	defer filler.Close()
	if err := unix.Fallocate(int(filler.Fd()), 0, 0, volume.MinSize); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v, want a full file system", err)
	}
	b.record(damage(unix.EIO))
	wantError(t, "list", b.knownDamage(), "marked as damaged: the reason could not be stored")
}
