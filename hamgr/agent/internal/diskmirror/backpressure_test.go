package diskmirror

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// slowLink runs a queue whose link carries rate bytes per second, and records the offsets that arrive.
func slowLink(t *testing.T, rate int) (to *target, arrived *[]uint64) {
	ctx, abort := context.WithCancelCause(t.Context())
	q := newQueue(ctx, abort)
	arrived = new([]uint64)
	go q.run(func(ctx context.Context, _ uint64, writes []wire.DiskWrite) error {
		for _, w := range writes {
			if err := wait.Sleep(ctx, time.Duration(len(w.Data))*time.Second/time.Duration(rate)); err != nil {
				return err
			}
			*arrived = append(*arrived, w.Offset)
		}
		return nil
	})
	return &target{queue: q}, arrived
}

var megabyte = bytes.Repeat([]byte{1}, 1<<20)

// A guest that writes continuously stays protected, and its commits stay short, on any link that still works.
func TestQueueFollowsTheLink(t *testing.T) {
	for rate, wantWindow := range map[int]window{2e6: minQueued, 5e6: minQueued, 125e6: maxQueued} {
		synctest.Test(t, func(t *testing.T) {
			to, arrived := slowLink(t, rate)
			var want []uint64
			for i := range uint64(100) {
				check.Must(t, to.Write(i<<20, megabyte))
				want = append(want, i<<20)
			}
			began := time.Now()
			_, err := to.queue.endEpoch()
			check.Must(t, errors.Join(err, to.queue.sent(1)))
			if took := time.Since(began); took > maxBlocked/2 || to.queue.window != wantWindow {
				t.Errorf("%d B/s: got a commit after %v and a window of %d, want %d", rate, took, to.queue.window, wantWindow)
			}
			if !slices.Equal(*arrived, want) {
				t.Errorf("%d B/s: got writes at %v, want %v", rate, *arrived, want)
			}
		})
	}
}

func TestWidenedQueueKeepsALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to, _ := slowLink(t, 1)
		undo, accepted := to.queue.widen(), 0
		for accepted < 100<<20 && to.Write(0, megabyte) == nil {
			accepted += len(megabyte)
		}
		undo()
		if accepted != widening*initialQueued || to.queue.capacity() != initialQueued {
			t.Errorf("got %d bytes accepted, want %d", accepted, widening*initialQueued)
		}
	})
}
