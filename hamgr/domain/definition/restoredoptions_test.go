package definition

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestRestoredOptionsLastUntilTheyAreDeleted(t *testing.T) {
	b := newRestoreBed(t)
	must(t, SetRestoredOptions(b.dir, b.from.UUID, &apiv1.RestoredOptions{Prefer: "h2"}))
	if q, err := RestoredOptions(b.dir, b.from.UUID); err != nil || q == nil || q.Prefer != "h2" {
		t.Errorf("got %+v (%v), want the stored options", q, err)
	}
	must(t, SetRestoredOptions(b.dir, b.from.UUID, nil))
	if q, err := RestoredOptions(b.dir, b.from.UUID); err != nil || q != nil {
		t.Errorf("got %+v (%v), want no options", q, err)
	}
	if _, err := os.Stat(filepath.Join(b.dir, "restored")); err == nil {
		t.Error("the empty directory is left behind")
	}
}

func TestFaultsOfRestoredOptionsAreReported(t *testing.T) {
	b := newRestoreBed(t)
	must(t, os.MkdirAll(filepath.Join(b.dir, "restored", b.from.UUID, "entry"), 0o700))
	if q, err := RestoredOptions(b.dir, b.from.UUID); err == nil || q != nil {
		t.Errorf("got %+v (%v), want an error", q, err)
	}
	if SetRestoredOptions(b.dir, b.from.UUID, &apiv1.RestoredOptions{}) == nil {
		t.Error("got no error for options that cannot be stored")
	}
	if SetRestoredOptions(b.dir, b.from.UUID, nil) == nil {
		t.Error("got no error for options that cannot be deleted")
	}
}
