package standby

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// returningGuest sets aside the image at path, and returns the Spec of a replica that is an overlay on top of it.
func returningGuest(t *testing.T) (h *virt.Host, spec Spec, path string) {
	h, path = testDriver(t), t.TempDir()+"/g1.img"
	nvram := t.TempDir() + "/VARS.fd"
	must(t, errors.Join(os.WriteFile(path, []byte("data"), 0o600), h.Define(t.Context(), uefiGuest(nvram, path))))
	i, err := h.Inspect(t.Context(), "g1")
	must(t, err)
	must(t, image.RecordOwn(t.Context(), h, i, []image.Disk{{Target: "vda", Image: image.Image{Path: path, Format: "raw"}}}, 1))

	spec = Spec{
		XML:   uefiGuest(nvram, "/disks/g1/1/vda.raw"),
		Disks: map[string]image.Image{"vda": {Path: filepath.Join(h.Images.Own, "g1", "2", storage.OwnOverlayName("vda")), Format: "qcow2"}},
		Under: map[string]image.Image{"vda": {Path: path + ".hamgr-base", Format: "raw"}},
	}
	elsewhere, err := guestxml.Parse(spec.XML)
	must(t, err)
	must(t, image.SetAside(t.Context(), h, i.UUID, image.Departure{Now: elsewhere, Holds: func() bool { return true }}))
	return h, spec, path
}

func TestReturningGuestIsDefinedWithTheOwnersName(t *testing.T) {
	h, spec, path := returningGuest(t)
	must(t, Define(t.Context(), h, spec))
	if got, err := h.PersistentDefinition(t.Context(), "g1"); !strings.Contains(got, "'"+path+"'") || strings.Contains(got, "hamgr-base") {
		t.Errorf("got %s (%v), want %s below the overlay", got, err, path)
	}
}

func TestNoNameIsLentToATrial(t *testing.T) {
	h, spec, path := returningGuest(t)
	for _, spec.trial = range []bool{true, false} {
		must(t, os.Chtimes(filepath.Dir(path), time.Time{}, time.Unix(1, 0)))
		if _, err := Prepare(t.Context(), h, spec); !strings.Contains(fmt.Sprint(err), "standby g1") {
			t.Fatalf("got %v, want the test driver to refuse the start", err)
		}
		dir, err := os.Stat(filepath.Dir(path))
		_, notAside := os.Stat(spec.Under["vda"].Path)
		must(t, errors.Join(err, notAside))
		if renamed := dir.ModTime().Unix() != 1; renamed == spec.trial {
			t.Errorf("got a rename: %t, for a trial: %t", renamed, spec.trial)
		}
	}
}

func TestSecondStartWaitsForALentName(t *testing.T) {
	h, spec, _ := returningGuest(t)
	tree, err := bootTree(t.Context(), h, spec)
	must(t, err)
	defer image.Lend(t.Context(), h, tree).End(t.Context())

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := bootTree(ctx, h, spec); ctx.Err() == nil {
		t.Errorf("got %v, want a wait for the set-aside name", err)
	}
}

// The guest would otherwise run from whatever has the path of its disk on this host.
func TestNothingStartsWithoutAReplica(t *testing.T) {
	h, spec := testDriver(t), Spec{XML: uefiGuest(t.TempDir()+"/VARS.fd", "/images/on-h1.raw")}
	_, prepareErr := Prepare(t.Context(), h, spec)
	for _, err := range []error{prepareErr, Define(t.Context(), h, spec)} {
		if !strings.Contains(fmt.Sprint(err), "has no replica here") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}
