package diskread

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// lostBase is below vdb, and this host has no record of it.
var lostBase = storage.Base{Target: "vdb", Image: wire.Image{File: "/base", Format: "raw"}, Version: wire.BaseVersion{Size: 1}}

// readerOverBase returns a reader of a raw disk and of an overlay on lostBase. libvirt is not running.
func readerOverBase(t *testing.T) (*Reader, *storage.Disks) {
	r := &Reader{Node: node.New(node.Config{RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, nil)}
	r.Hello.UUID, r.Hello.Disks = "u", []wire.Disk{{Target: "vda", Size: storage.Block}, {Target: "vdb", Size: storage.Block}}
	var err error
	r.Node.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	r.Node.Libvirt.Close()
	r.Node.Libvirt.Images.Own = t.TempDir()

	disks, err := storage.CreateDisksIn(t.TempDir(), "a", r.Hello.Disks, nil, lostBase)
	check.Must(t, err)
	t.Cleanup(func() { disks.Close() })
	disks.Expect(1, 0)
	check.Must(t, disks.Commit(1))
	return r, disks
}

func TestNothingIsPassedOnAfterABaseIsLost(t *testing.T) {
	r, disks := readerOverBase(t)
	var snapshotErr, viewErr error
	r.Snapshot, snapshotErr = disks.Snapshot()
	r.View, viewErr = disks.View()
	check.Must(t, errors.Join(snapshotErr, viewErr))
	defer r.View.Close()
	defer r.Snapshot.Close()

	for _, r.Bases = range []storage.Bases{nil, disks.Bases()} {
		_, snapshotErr = r.Read(t.Context(), apiv1.SnapshotRead{Blocks: []uint64{0}})
		_, viewErr = r.Checksums(t.Context(), apiv1.ChecksumRequest{Count: 1})
		if lost := r.Bases != nil; (snapshotErr != nil) != lost || (viewErr != nil) != lost {
			t.Errorf("got %v and %v with the bases %v, want errors: %t", snapshotErr, viewErr, r.Bases, lost)
		}
		if _, err := r.Read(t.Context(), apiv1.SnapshotRead{Blocks: []uint64{1}}); err == nil {
			t.Error("got no error for a block beyond the disk")
		}
	}
}

func TestOverlayIsNotReadWithoutItsBase(t *testing.T) {
	r, disks := readerOverBase(t)
	r.Bases = disks.Bases()
	r.Hello.Disks = append(r.Hello.Disks, wire.Disk{Target: "vdc", Backing: &wire.Image{File: "/share/c"}})
	for _, disk := range []int{1, 2} {
		if _, err := r.open(t.Context(), disk, 0, 1); err == nil || !strings.Contains(err.Error(), "open the backing image") {
			t.Errorf("disk %d: got %v, want the failure of its base", disk, err)
		}
	}
}

func TestReadIsLimitedToOneDisk(t *testing.T) {
	r := &Reader{Hello: wire.Hello{Disks: make([]wire.Disk, 1)}}
	for _, q := range []struct {
		disk   int
		sums   uint64
		blocks int
	}{{disk: -1}, {disk: 1}, {sums: apiv1.MaxSums + 1}, {blocks: apiv1.MaxBlocks + 1}} {
		if _, err := r.open(t.Context(), q.disk, q.sums, q.blocks); err == nil {
			t.Errorf("%+v: got no error", q)
		}
	}
}

func TestRehearsalReadsTheBasesOfItsReplica(t *testing.T) {
	r, disks := readerOverBase(t)
	o := &Overlays{reader: Reader{Node: r.Node, Hello: r.Hello}}
	_, err := o.Over(disks)
	check.Must(t, err)
	defer o.reader.Close()
	if !slices.Equal(o.reader.Bases, storage.Bases{lostBase}) {
		t.Errorf("got the bases %v, want %v", o.reader.Bases, lostBase)
	}
}
