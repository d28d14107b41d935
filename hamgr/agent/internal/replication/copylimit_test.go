package replication

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestCopyLimit: a first copy has all the time that it needs, while it gets on.
func TestCopyLimit(t *testing.T) {
	for name, c := range map[string]struct {
		pages uint64        // one a minute, of 1000
		took  time.Duration // until it was given up
		why   error
	}{
		"stalled": {900, 900*time.Minute + stallTimeout, errStalled},
		"endless": {3000, 2000 * time.Minute, errEndless}, // as long again as the memory took once
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, limit := limitCopy(t.Context())
			defer limit.end()
			for done := uint64(1); done <= c.pages && ctx.Err() == nil; done++ {
				time.Sleep(time.Minute)
				limit.progress(done, 1000)
			}
			<-ctx.Done()
			if took := time.Since(began); took < c.took || took > c.took+time.Minute || !errors.Is(context.Cause(ctx), c.why) {
				t.Errorf("%s: given up after %v: %v", name, took, context.Cause(ctx))
			}
		})
	}
}
