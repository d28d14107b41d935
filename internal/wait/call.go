package wait

import "context"

// Call runs a function that cannot be interrupted, and returns its results. If ctx is done first, returned is false,
// err is the cause of ctx, and f continues in the background.
func Call[T any](ctx context.Context, f func() (T, error)) (_ T, returned bool, err error) {
	var result, none T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		done <- err
	}()

	select {
	case err := <-done:
		return result, true, err
	case <-ctx.Done():
		return none, false, context.Cause(ctx)
	}
}
