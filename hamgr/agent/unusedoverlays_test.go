package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

func TestOverlayWithSnapshotsIsListedAsKept(t *testing.T) {
	l := newLeftImage(t)
	l.unprotect(func(*core.Ended) {})
	file := filepath.Join(l.a.node.DiskDir, "web1."+oldUUID, "4", "vda.own.qcow2")
	l.must(os.MkdirAll(filepath.Dir(file), 0o700))
	l.must(storage.Record(filepath.Split(file)))
	want := func(answer apiv1.Deletable) {
		t.Helper()
		got, err := l.a.unusedCopies(t.Context(), diskstore.Guest{Name: "web1", UUID: oldUUID}, l.cluster.state)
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
