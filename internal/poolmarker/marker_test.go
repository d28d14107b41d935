package poolmarker

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestStoreAndLoad(t *testing.T) {
	dir := t.TempDir()
	if _, found, err := Load(dir); found || err != nil {
		t.Errorf("got %t and %v, want no marker", found, err)
	}

	want := Marker{ID: NewID(), Cluster: "c", Host: "h1", Adopted: []string{"vda.A.raw"}, Replaced: []string{NewID()}}
	check.Must(t, want.Store(dir))
	if got, found, err := Load(dir); !found || err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %t and %v, want %+v", got, found, err, want)
	}
	if err := want.Store(dir + "/missing"); err == nil {
		t.Error("got no error for a missing directory, want one")
	}
}

func TestUnreadableMarkerIsNotMissing(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.Mkdir(filepath.Join(dir, Name), 0o700))
	if _, _, err := Load(dir); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want the error of the read", err)
	}
}

func FuzzLoad(f *testing.F) {
	for _, text := range []string{"", "{", "{}", `{"id":"../../aa"}`, `{"id":"AAAAAAAA"}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		dir := t.TempDir()
		check.Must(t, os.WriteFile(filepath.Join(dir, Name), text, 0o600))

		m, found, err := Load(dir)
		usable := m.ID != "" && IDOf(ImageName("vda.raw", m.ID)) == m.ID
		if wantDamage := len(text) > 0 && !usable; !found || errors.Is(err, ErrDamaged) != wantDamage {
			t.Errorf("got %+v, %t and %v, want a damaged marker: %t", m, found, err, wantDamage)
		}
	})
}

func TestOwns(t *testing.T) {
	older := ImageName("vda.raw", "")
	m := Marker{ID: NewID(), Adopted: []string{older}}
	for name, want := range map[string]bool{
		ImageName("vda.raw", m.ID): true, ImageName("vda.raw.later", m.ID): true, older: true,
		ImageName("vda.raw", NewID()): false, ImageName("vda.raw", ""): false,
	} {
		if got := m.Owns("/pool/g1.hamgr/" + name); got != want {
			t.Errorf("got %t for %s, want %t", got, name, want)
		}
	}
	if (Marker{}).Owns(older) {
		t.Error("got an owner for an image in an unmarked pool, want none")
	}
}

func TestValidIDDoesNotExcuseOtherDamage(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, os.WriteFile(filepath.Join(dir, Name), []byte(`{"id":"AAAAAAAA","adopted":1}`), 0o600))
	if m, _, err := Load(dir); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %+v and %v, want %v", m, err, ErrDamaged)
	}
}
