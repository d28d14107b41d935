package archive

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

func TestBackupsOnAShareWithRootSquash(t *testing.T) {
	squash.Run(t, func(share string) {
		for name, mode := range map[string]os.FileMode{"open": 0o777, "readable": 0o755, "private": 0o700} {
			t.Run(name, func(t *testing.T) {
				g, dir := newGuest(), squash.Directory(t, share+"/"+name, mode)+"/backups"
				_, err := Prepare(dir)
				check.Must(t, err)
				full := g.night(t, dir, 1)
				last := g.night(t, dir, 2)
				if last.Since == "" {
					t.Error("got a full backup, want an incremental one")
				}
				wantRestored(t, last, g.disks[0])

				if err := last.record(damage(errors.New("injected"))); !exists(last.path(damagedFile)) {
					t.Errorf("got %v and no marker, want a marker", err)
				}
				check.Must(t, new(Verifier).Verify(t.Context(), last))
				check.Must(t, chainOf(t, last).Problem())

				_, err = Write(t.Context(), dir, g.source(), options(nil))
				check.Must(t, err)
				_, err = Export(t.Context(), dir+"/nbd", g.source(), options(nil), func([]nbd.Export) error {
					return os.WriteFile(t.TempDir()+"/socket", nil, 0o600) // The program keeps root's rights.
				})
				check.Must(t, err)

				g.name = "other"
				first := g.night(t, dir)
				_, err = Write(t.Context(), dir, g.source(), options(nil))
				check.Must(t, err)
				_, err = Prune(t.Context(), dir, g.name, Policy{Last: 1})
				if err != nil || exists(first.Dir) || !exists(full.Dir) {
					t.Errorf("got %v from the prune, want only %s removed", err, first.Dir)
				}
			})
		}
	})
}

func TestRestoreToAShareWithRootSquash(t *testing.T) {
	squash.Run(t, func(share string) {
		chain := chainOf(t, newGuest().night(t, t.TempDir(), 1))
		for _, dir := range []string{share, share + "/new", squash.Directory(t, share+"/private", 0o700)} {
			images, err := chain.ExtractFor(t.Context(), "web 1", squash.QEMU, dir, nil, nil)
			check.Must(t, err)
			if got := asuser.OwnerOf(images["vda"]); got != squash.QEMU || !exists(images["vda"]) {
				t.Errorf("%s: got the owner %v, want an image of %v", dir, got, squash.QEMU)
			}
			check.Must(t, RemoveImages(images))
		}
	})
}
