package volume

import (
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestDeadDeviceFailsUntilPowerOn(t *testing.T) {
	v := ForTest(t, MinSize)
	synced := write(t, v.Dir()+"/synced")
	check.Must(t, synced.Sync())
	check.Must(t, Evict(synced.Name()))
	unsynced := write(t, v.Dir()+"/unsynced")

	check.Must(t, v.Die())
	if intact(synced.Name()) {
		t.Error("a read from the dead device succeeded, want an error")
	}
	if unsynced.Sync() == nil {
		t.Error("fsync on the dead device succeeded, want an error")
	}

	synced.Close()
	unsynced.Close()
	check.Must(t, v.CutPower())
	check.Must(t, v.PowerOn())
	if !intact(synced.Name()) {
		t.Error("the synced file is damaged after the repair, want it intact")
	}
	check.Must(t, write(t, v.Dir()+"/after").Sync())
}
