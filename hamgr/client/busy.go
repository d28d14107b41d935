package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// busyLimit is how long a request is repeated while the cluster is busy.
	busyLimit = 5 * time.Minute
	// The pause between two attempts doubles from minBusyPause to maxBusyPause.
	minBusyPause = 100 * time.Millisecond
	maxBusyPause = 5 * time.Second
)

// retryWhileBusy repeats a request that the cluster has refused as busy, and which therefore had no effect.
func retryWhileBusy(ctx context.Context, attempt func() error) error {
	began, backoff := time.Now(), wait.Backoff{Min: minBusyPause, Max: maxBusyPause}
	for {
		err := attempt()
		if apiv1.DetailOf(err) != apiv1.DetailBusy || time.Since(began) >= busyLimit {
			return err
		}
		pause := backoff.Next()
		pause -= rand.N(pause / 2) // Requests that were refused together must not return together.
		if wait.Sleep(ctx, pause) != nil {
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			return err
		}
	}
}
