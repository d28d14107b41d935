package virt

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestPauseUntilStopped checks that a pause is repeated only if libvirt has ignored it, even if the user resumes the
// guest a moment later.
func TestPauseUntilStopped(t *testing.T) {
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
				t.Errorf("%d ignored: got %d pauses and running = %v (%v), want %d pauses and a running guest",
					ignored, pauses, running(), err, ignored+1)
			}
		})
	}
}
