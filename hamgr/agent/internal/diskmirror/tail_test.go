package diskmirror

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// TestTail checks that the tail contains the writes since the last commit, and counts as incomplete after a refused
// write.
func TestTail(t *testing.T) {
	q := newQueue(t.Context(), func(error) {})
	for epoch := range uint64(4) {
		if _, _, ok := q.uncommitted(); ok {
			t.Fatal("got a complete tail before the first commit, want an incomplete one")
		}
		check.Must(t, q.put(wire.DiskWrite{Offset: epoch + 1}))
		_, err := q.endEpoch()
		check.Must(t, err)
	}

	q.committed(2)
	if since, writes, ok := q.uncommitted(); !ok || since != 2 || len(writes) != 2 || writes[0].Offset != 3 {
		t.Errorf("got the writes since epoch %d: %v (complete: %v), want 2 writes since epoch 2, from offset 3",
			since, writes, ok)
	}

	flushed := make(chan error, 1)
	go func() { flushed <- q.flush(t.Context()) }()
	check.Receive(t, q.full, "a flush ends the epoch")
	if q.committed(3); len(flushed) > 0 {
		t.Error("a flush has not waited for epoch 4")
	}

	q.committed(4)
	check.Must(t, check.Receive(t, flushed, "the flush ends"))
	q.fail(errClosed)
	if err := q.put(wire.DiskWrite{}); !errors.Is(err, errClosed) {
		t.Error(err)
	}
	if _, _, ok := q.uncommitted(); ok {
		t.Error("got a complete tail after a refused write, want an incomplete one")
	}
}
