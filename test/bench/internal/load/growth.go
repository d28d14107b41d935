package load

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// growth returns by how much a counter grows per second while a function runs. It takes the times before the counter
// is read, because hamgr delays only the guest's responses.
func growth(counter func() (float64, error), during func() error) (float64, error) {
	began := time.Now()
	before, err := counter()
	if err != nil {
		return 0, err
	}
	if err := during(); err != nil {
		return 0, err
	}
	elapsed := time.Since(began)
	after, err := counter()
	return (after - before) / elapsed.Seconds(), err
}

// steadyGrowth returns the growth of a counter after a delay.
func (c Client) steadyGrowth(ctx context.Context, delay time.Duration, count func() (float64, error)) (float64, error) {
	if err := wait.Sleep(ctx, delay); err != nil {
		return 0, err
	}
	return growth(count, func() error { return wait.Sleep(ctx, c.Duration) })
}
