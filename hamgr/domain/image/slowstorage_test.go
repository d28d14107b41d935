package image

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/storageid"
)

func TestSlowStorageIsAwaitedButStalledStorageIsNot(t *testing.T) {
	for delay, want := range map[time.Duration]error{3 * storageid.Patience: nil, 2 * storagePatience: storageid.ErrStalled} {
		synctest.Test(t, func(t *testing.T) {
			_, err := readStorage(t.Context(), "/nas", slowCall(delay))
			if !errors.Is(err, want) {
				t.Errorf("a read of %v: got %v, want %v", delay, err, want)
			}
			<-time.After(delay)

			write := func() error {
				<-time.After(delay)
				return nil
			}
			if err := changeStorage(t.Context(), "/nas", write); !errors.Is(err, want) {
				t.Errorf("a write of %v: got %v, want %v", delay, err, want)
			}
			<-time.After(delay)
		})
	}
}

// slowCall returns a function whose calls all return at the same time, after the delay.
func slowCall(delay time.Duration) func() (any, error) {
	ready := time.Now().Add(delay)
	return func() (any, error) { return <-time.After(time.Until(ready)), nil }
}
