package replication

import (
	"testing"
	"time"
)

// TestWaitsForRoom: a guest waits as long as its disk is full, also between two attempts to let it run, and not for ever.
func TestWaitsForRoom(t *testing.T) {
	var f fullDisk
	start := time.Date(2026, 12, 22, 3, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		after          time.Duration
		full           bool
		waits, tooLong bool
	}{
		{0, false, false, false},
		{time.Second, true, true, false},
		{2 * time.Second, false, true, false}, // let run, and about to be paused again
		{3 * time.Second, true, true, false},
		{9 * time.Second, false, false, false}, // there is room
		{time.Minute, true, true, false},
		{time.Minute + diskFullTimeout/2, true, true, false},
		{time.Minute + diskFullTimeout + time.Second, true, true, true},
	} {
		if waits, tooLong := f.waits(start.Add(c.after), c.full); waits != c.waits || tooLong != c.tooLong {
			t.Errorf("after %s: waits %v, too long %v", c.after, waits, tooLong)
		}
	}
}
