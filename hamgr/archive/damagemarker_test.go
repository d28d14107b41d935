package archive

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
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
	found := damage(unix.EIO)
	if err := b.record(found); fmt.Sprint(err) != found.Error() {
		t.Errorf("got %v, want only %v", err, found)
	}
	wantError(t, "list", b.knownDamage(), "marked as damaged: the reason could not be stored")
}

func TestDamageIsMarkedWithItsReason(t *testing.T) {
	b, found := Backup{Dir: t.TempDir()}, damage(unix.EIO)
	if err := b.record(found); fmt.Sprint(err) != found.Error() {
		t.Errorf("got %v, want only %v", err, found)
	}
	wantError(t, "list", b.knownDamage(), "marked as damaged: "+found.Error())
}

func TestDamageThatCannotBeMarkedSaysSo(t *testing.T) {
	err := Backup{Dir: t.TempDir() + "/missing"}.record(damage(unix.EIO))
	if wantError(t, "record", err, "could not be marked as damaged"); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}

func TestMarkThatCannotBeRemovedIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		errno unix.Errno
		want  error
	}{
		"I/O error":                  {errno: unix.EIO, want: unix.EIO},
		"removed by another program": {errno: unix.ENOENT},
	} {
		t.Run(name, func(t *testing.T) {
			b := newGuest().night(t, t.TempDir(), 1)
			b.record(damage(errors.New("the share was not mounted")))
			err := failing(t, b.Dir, "remove", c.errno, func() error { return new(Verifier).Verify(t.Context(), b) })
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

// failing returns the result of do while its calls of one kind fail below dir.
func failing(t *testing.T, dir, call string, errno unix.Errno, do func() error) (err error) {
	t.Helper()
	check.Must(t, inject.Files(dir, func(c inject.Call) unix.Errno {
		if c.Name == call {
			return errno
		}
		return 0
	}, func() { err = do() }))
	return err
}
