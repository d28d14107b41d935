package virt

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestPauseWhile: a pause that libvirt has ignored is repeated. One that has had an effect is not, although the
// guest's user lets it run again a moment later.
func TestPauseWhile(t *testing.T) {
	for ignored := range 3 {
		synctest.Test(t, func(t *testing.T) {
			resumed, pauses := time.Now(), 0
			running := func() bool { return !time.Now().Before(resumed) }
			err := pauseUntilStopped(t.Context(), func() (bool, error) { return running(), nil }, func() error {
				if pauses++; pauses > ignored {
					resumed = time.Now().Add(time.Millisecond)
				}
				return nil
			})
			if time.Sleep(time.Second); err != nil || pauses != ignored+1 || !running() {
				t.Errorf("%d ignored, %d pauses; it runs: %v; %v", ignored, pauses, running(), err)
			}
		})
	}
}
