package volume

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestStallDelaysSyncAndLosesNothing(t *testing.T) {
	v := ForTest(t, MinSize)
	file := write(t, v.Dir()+"/file")
	resume, err := v.Stall()
	check.Must(t, err)
	var resumed atomic.Bool
	time.AfterFunc(100*time.Millisecond, func() {
		resumed.Store(true)
		_ = resume() // The second call returns the same error.
	})
	check.Must(t, file.Sync())
	if !resumed.Load() {
		t.Error("fsync returned during the stall, want it to wait")
	}
	check.Must(t, resume())
	check.Must(t, Evict(file.Name()))
	if !intact(file.Name()) {
		t.Error("the file is damaged after the stall, want it intact")
	}
}
