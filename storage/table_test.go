package storage

import (
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// TestOverlayAfterAPowerCut writes an overlay's table to the device, but not the data that it refers to.
func TestOverlayAfterAPowerCut(t *testing.T) {
	f := newFaulty(t, wire.Disk{Target: "vda", Size: 4 * mib, Backing: &wire.Image{File: "base", Format: "raw"}}, mib)
	check.Must(t, f.commit(2, mib, mib, 'n'))
	overlay := f.files[0]
	check.Must(t, overlay.punch(overlay.place(mib), mib))
	f.writeBack(f.Path(0))
	f.cutPower()
	f.wantState(Unclean)
	disk := f.boot()
	f.wantAll(disk[:mib], 'a')
	f.wantAll(disk[mib:], 'o')
}
