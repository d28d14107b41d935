package wait

import (
	"context"
	"errors"
	"io"
	"testing"
)

func TestCall(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	got, returned, err := Call(ctx, func() (int, error) { return 7, io.EOF })
	if got != 7 || !returned || !errors.Is(err, io.EOF) {
		t.Errorf("got %d, %t and %v, want the function's results", got, returned, err)
	}

	got, returned, err = Call(ctx, func() (int, error) {
		cancel(io.ErrNoProgress)
		<-t.Context().Done()
		return 7, nil
	})
	if got != 0 || returned || !errors.Is(err, io.ErrNoProgress) {
		t.Errorf("got %d, %t and %v, want only the context's cause", got, returned, err)
	}
}
