package primary

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// TestFullQueueOnSlowLink checks that a queue is sent in order, although all of it takes longer than sendTimeout.
func TestFullQueueOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancelCause(t.Context())
		defer end(nil)
		q := newDiskQueue(ctx, end)
		var got, want []uint64
		for offset := uint64(0); offset < queuedMost; offset += wire.MaxDiskWrite {
			data := make([]byte, wire.MaxDiskWrite)
			check.Must(t, q.put(wire.DiskWrite{Offset: offset, Length: wire.MaxDiskWrite, Data: data}))
			want = append(want, offset)
		}
		_, err := q.endEpoch()
		check.Must(t, err)
		go q.run(func(ctx context.Context, _ uint64, writes []wire.DiskWrite) error {
			for _, w := range writes {
				if wait.Sleep(ctx, time.Second) != nil { // The link carries 1 MiB per second.
					return context.Cause(ctx)
				}
				got = append(got, w.Offset)
			}
			return nil
		})
		check.Must(t, q.sent(1))
		if !slices.Equal(got, want) {
			t.Errorf("got writes at %v, want %v", got, want)
		}
	})
}
