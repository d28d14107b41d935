package diskmirror

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/test/check"
)

// At 4 Mbit/s, each write waits for only 2 s, but the guest's write is behind several of the initial sync.
func TestBlockedWritesEndTheSession(t *testing.T) {
	for _, rate := range []int{1, 500_000} {
		synctest.Test(t, func(t *testing.T) {
			to, _ := slowLink(t, rate)
			to.queue.mu.Lock()
			to.queue.window = minQueued
			to.queue.mu.Unlock()
			began := time.Now()
			var err error
			for i := 0; i < 100 && err == nil; i++ {
				err = to.Write(0, megabyte)
			}
			if took := time.Since(began); !errors.Is(err, pacing.ErrTooSlow) || took != maxBlocked {
				t.Errorf("%d B/s: got %v after %v, want the replica given up after %v", rate, err, took, maxBlocked)
			}
		})
	}
}

// The short waits of a journal do not add up while another disk keeps the queue full.
func TestBusyDiskDoesNotEndTheSessionOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, _ := slowLink(t, 12e6)
		journal := &target{queue: busy.queue, disk: 1}
		for range 200 {
			check.Must(t, busy.Write(0, megabyte))
			check.Must(t, journal.Write(0, megabyte[:4096]))
		}
	})
}
