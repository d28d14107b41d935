package archive

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

type uncertainError struct{ error }

func (uncertainError) KeepImages() {}

func TestDeprecatedRestore(t *testing.T) {
	g, backups := newGuest(), t.TempDir()
	g.night(t, backups, 1)
	b := g.night(t, backups, 2)
	check.Must(t, b.CanExtend())
	refused := errors.New("refused")
	for result, files := range map[error]int{nil: 1, refused: 0, uncertainError{refused}: 1} {
		dir := t.TempDir()
		install := func(string, wire.Firmware) error { return result }
		images, err := b.Restore(dir, Restorer{Define: options(nil).Define, Install: install})
		if !errors.Is(err, result) {
			t.Fatalf("got %v, want %v", err, result)
		}
		wantEntries(t, dir, files)
		if files > 0 && !bytes.Equal(contentOf(t, images["vda"]), g.disks[0]) {
			t.Error("got other data, want the guest's disk")
		}
	}
}
