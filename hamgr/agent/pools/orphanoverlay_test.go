package pools

import (
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestOverlayWithoutItsCopyIsAnOrphan(t *testing.T) {
	b := newBay(t)
	dir, base := b.Disks().CopyDir(guest, 1), storage.Base{Target: "vda", Image: wire.Image{File: "/base", Format: "raw"}}
	check.Must(t, storage.CreateSealed(dir, wire.Hello{Session: "a", Disks: inSSD}, time.Now(),
		ForNewCopy(t.Context(), b.Node, guest, inSSD), storage.Bases{base}))
	data := storage.DataOf(storage.ImageIn(dir, "vda"))
	b.wantOrphans()
	check.Must(t, os.RemoveAll(dir))
	b.wantOrphans(data)
}
