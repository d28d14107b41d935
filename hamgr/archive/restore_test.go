package archive

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreCanBeRepeated(t *testing.T) {
	g, to := newGuest(), t.TempDir()
	c := chainOf(t, g.night(t, t.TempDir(), 4))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.ExtractFor(ctx, "web 1", asuser.Self, to, nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want an interruption", err)
	}

	wantEntries(t, to, 0)
	killed := filepath.Join(to, c.Name()+partialInfix+"vda.qcow2")
	check.Must(t, os.WriteFile(killed, []byte("left by a killed restore"), 0o600))
	first, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	check.Must(t, os.WriteFile(first["vda"], []byte("the guest's only disk"), 0o600))
	second, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	if got, _ := os.ReadFile(first["vda"]); string(got) != "the guest's only disk" {
		t.Errorf("got %.30q in the first image, want it unchanged", got)
	}
	if !bytes.Equal(contentOf(t, second["vda"]), g.disks[0]) {
		t.Error("the second image differs from the guest's disk")
	}
	wantEntries(t, to, 2)
}

func TestRestoreCreatesItsDirectory(t *testing.T) {
	to := filepath.Join(t.TempDir(), "pool", "restored")
	_, err := chainOf(t, newGuest().night(t, t.TempDir(), 4)).ExtractFor(t.Context(), "web 1", asuser.Self, to, nil, nil)
	check.Must(t, err)
	wantEntries(t, to, 1)
}

func TestRemoveImagesContinuesAfterAnError(t *testing.T) {
	dir := t.TempDir()
	images := map[string]string{"vda": dir + "/missing", "vdb": dir + "/image"}
	check.Must(t, os.WriteFile(images["vdb"], nil, 0o600))
	if err := RemoveImages(images); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the error of the missing image", err)
	}
	wantEntries(t, dir, 0)
}

func TestRestoreUnderAnotherName(t *testing.T) {
	b, to := newGuest().night(t, t.TempDir(), 4), t.TempDir()
	partial := func(guest string) string {
		return filepath.Join(to, baseName(guest, b.Time.AddDate(0, 0, -1))+partialInfix+"vda"+imageSuffix)
	}
	check.Must(t, errors.Join(os.WriteFile(partial("clone"), nil, 0o600), os.WriteFile(partial(b.Domain), nil, 0o600)))
	images, err := chainOf(t, b).ExtractFor(t.Context(), "clone", asuser.Self, to, nil, nil)
	check.Must(t, err)
	if !strings.HasPrefix(images["vda"], to+"/clone-") || mayExist(partial("clone")) || !mayExist(partial(b.Domain)) {
		t.Errorf("got %v, want images with the new name, and only its partial image to be removed", images)
	}
}

func TestRestoreInSeveralPlacesAndFormats(t *testing.T) {
	g := newGuest()
	g.disks = append(g.disks, bytes.Repeat([]byte{7}, blockSize))
	b, usual, other := g.night(t, t.TempDir(), 4, 8), t.TempDir(), t.TempDir()
	outputs := map[string]Output{"vda": {Dir: other, Raw: true}}
	images, err := chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, usual, outputs, nil)
	check.Must(t, err)
	raw, err := os.ReadFile(images["vda"])
	check.Must(t, err)
	if !bytes.Equal(raw, g.disks[0]) || !bytes.Equal(contentOf(t, images["vdb"]), g.disks[1]) {
		t.Errorf("got other data in %v than the guest's", images)
	}
	wantEntries(t, usual, 1)
	wantEntries(t, other, 1)
}
