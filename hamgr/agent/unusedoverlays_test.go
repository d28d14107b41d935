package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

func TestHalfMergedImageIsMarked(t *testing.T) {
	l := newLeftImage(t)
	l.wantAside(true)
	for _, mixed := range []bool{false, true} {
		got, err := image.LoadOwn(l.a.node.Libvirt, oldUUID)
		l.must(err)
		list := l.a.setAsideImages(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, got, l.cluster.Current)
		if len(list) != 1 || strings.Contains(list[0].Reason, "corrupt without its overlay") != mixed {
			t.Errorf("got %+v, want one image that is marked as half merged: %t", list, mixed)
		}
		l.must(image.BeginMerge(t.Context(), l.a.node.Libvirt, oldUUID, "vda"))
	}
}

func TestWhenAnUnmergedOverlayIsReported(t *testing.T) {
	in := func(phase core.Phase, generation uint64) core.Protection {
		return core.Protection{Owner: core.Owner{Phase: phase, Generation: generation}}
	}
	for name, c := range map[string]struct {
		before, now core.Protection
		want        bool
	}{
		"it has its replica":        {in(core.Syncing, 4), in(core.Protected, 4), true},
		"it has no backup host":     {in(core.Solo, 4), in(core.Solo, 4), true},
		"it has just arrived":       {in(core.Recovering, 4), in(core.Solo, 4), false},
		"a session has just failed": {in(core.Solo, 4), in(core.Solo, 6), false},
		"a session begins":          {in(core.Solo, 4), in(core.Syncing, 4), false},
	} {
		if got := staysOnOverlays(c.before, c.now); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestOverlayWithSnapshotsIsListedAsKept(t *testing.T) {
	l := newLeftImage(t)
	l.unprotect(func(*core.Ended) {})
	file := filepath.Join(l.a.node.DiskDir, "web1."+oldUUID, "4", "vda.own.qcow2")
	l.must(os.MkdirAll(filepath.Dir(file), 0o700))
	l.must(storage.Record(filepath.Split(file)))
	want := func(answer apiv1.Deletable) {
		t.Helper()
		got, err := l.a.unusedCopies(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.cluster.Current)
		if err != nil || len(got) != 1 || got[0].Deletable != answer {
			t.Errorf("got %+v and %v, want the answer %s", got, err, answer)
		}
	}

	header := qcow2.Header{}.Bytes()
	l.must(os.WriteFile(file, header, 0o600))
	want(apiv1.DeletableYes)
	header[63] = 1 // the number of snapshots
	l.must(os.WriteFile(file, header, 0o600))
	want(apiv1.DeletableMaybe)
	l.must(errors.Join(os.Remove(file), os.Mkdir(file, 0o700)))
	want(apiv1.DeletableUnknown)
}
