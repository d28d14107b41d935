package archive

import (
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// A check of the newest backup finds damage in the full backup of its chain. The chain before it is intact.
func TestSafetyPruneKeepsARestorableBackup(t *testing.T) {
	for name, find := range map[string]func(*Chain) error{
		"restore": func(c *Chain) error { _, err := c.Extract(t.Context(), t.TempDir(), nil); return err },
		"scrub":   func(c *Chain) error { return c.Scrub(t.Context(), true, nil) },
		"verify":  func(c *Chain) error { return new(Verifier).Verify(t.Context(), c.Backup) },
	} {
		dir, g := t.TempDir(), newGuest()
		all := g.chains(t, dir, 6, 3)
		patch(t, all[3].path("vda.qcow2"), blockSize, []byte("?"))
		wantError(t, name, find(chainOf(t, all[5])), all[3].path("vda.qcow2")+" is damaged")

		g.prune(t, dir, Policy{Last: 2})
		if _, err := restored(t, all[2]); err != nil {
			t.Errorf("%s: got %v, want the intact chain kept", name, err)
		}
	}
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
