package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func TestReusedCopyIsNotListedAsFailed(t *testing.T) {
	p := core.Protection{Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}
	s, dir := core.State{Protections: map[string]core.Protection{"g1": p}}, t.TempDir()
	for _, c := range []struct {
		name, host, uuid, missing string
		want                      bool
	}{
		{"resynced in place", "h2", "u", "/g1.u/1/vda.raw", true},
		{"superseded", "h3", "u", "/g1.u/1/vda.raw", true},
		{"lost on the guest's host", "h1", "u", "/g1.u/1/vda.raw", false},
		{"a user's image", "h2", "u", "/vda.raw", false},
		{"an unknown guest", "h2", "v", "/g1.v/1/vda.raw", false},
	} {
		images := image.GuestImages{UUID: c.uuid, Paths: []string{dir + c.missing}}
		if got := isLeftover(diskstore.Store{Host: c.host, Dir: dir}, "g1", images, s); got != c.want {
			t.Errorf("%s: got leftover = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestDetachedDisksAreListed(t *testing.T) {
	store := diskstore.Store{Host: "h2", Dir: t.TempDir()}
	dir := store.CopyDir(diskstore.Guest{Name: "g1", UUID: "u"}, 5)
	check.Must(t, os.MkdirAll(dir, 0o700))
	for _, name := range []string{"vda.raw", "vdb.raw", "vdc.raw", "vdd.raw"} {
		check.Must(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 1<<16), 0o600))
		check.Must(t, storage.Record(dir, name))
		check.Must(t, storage.SetDetached(filepath.Join(dir, name), true))
	}
	inUse := func(path, except string) (bool, error) {
		if filepath.Base(path) == "vdc.raw" {
			return false, os.ErrDeadlineExceeded
		}
		return filepath.Base(path) == "vda.raw" || filepath.Base(path) == "vdd.raw" && except != "u", nil
	}
	got, err := detachedDisks(store, "g1", core.State{}, inUse)
	if err != nil || len(got) != 3 {
		t.Fatalf("got %+v and %v, want three disks", got, err)
	}
	if got[0].Files[0] != dir+"/vdb.raw" || got[0].Bytes == 0 || got[1].Problem == "" {
		t.Errorf("got %+v, want vdb with its size and vdc with a problem", got)
	}
	if got[0].Pending || !got[2].Pending {
		t.Errorf("got %+v, want only vdd to be attached at the next start", got)
	}
	if got, err := detachedDisks(store, "g2", core.State{}, inUse); len(got) > 0 || err != nil {
		t.Errorf("got %+v and %v for another guest, want nothing", got, err)
	}
}

func TestCopyOnFailedStorageIsListedAsFailed(t *testing.T) {
	a, dir := newBench(t).a, t.TempDir()
	a.node.Storage.NoteFailure(dir, "worn out")
	for _, c := range []apiv1.DiskCopy{{Dir: dir}, {Files: []string{dir}}, {InPools: []string{dir}}} {
		a.markFailed(&c)
		if c.State != core.CopyFailed || c.Problem == "" {
			t.Errorf("got %+v, want a failed copy with its problem", c)
		}
	}
}
