package takeover

import (
	"maps"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestOverlayOnTheOwnersImageIsReadWithItsBase(t *testing.T) {
	s := newSite(t, t.TempDir())
	dir, hello := s.copyDir(5), wire.Hello{Session: "a", Disks: []wire.Disk{{Target: "vda", Size: 512}, {Target: "vdb", Size: 512}}}
	base := storage.Base{Target: "vda", Image: wire.Image{File: "/base", Format: "raw"}}
	check.Must(t, storage.CreateSealed(dir, hello, time.Now(), nil, storage.Bases{base}))

	c, _ := readCopy(s.node, dir)
	want := map[string]image.Image{"vda": {Path: dir + "/vda.own.qcow2", Format: "qcow2"}, "vdb": {Path: dir + "/vdb.raw", Format: "raw"}}
	if !maps.Equal(c.disks, want) {
		t.Errorf("got the disks %v, want %v", c.disks, want)
	}
	if got := [2]image.Image{c.backingOf("vda"), c.backingOf("vdb")}; got != [2]image.Image{{Path: "/base", Format: "raw"}} {
		t.Errorf("got the bases %v, want only that of vda", got)
	}
}
