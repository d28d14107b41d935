package migration

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

const (
	// maxSamples bounds the number of pages that QEMU hashes, and with it the load of a measurement.
	maxSamples = 1 << 16
	// minSamplesPerGiB and maxSamplesPerGiB are the range that QEMU accepts.
	minSamplesPerGiB, maxSamplesPerGiB = 128, 16384
	// minSampledMemory is the size of the smallest RAM block that QEMU samples. For less, it may report a rate of 0.
	minSampledMemory = 128 << 20
	// dirtyRateTimeout bounds a measurement, which normally takes one second.
	dirtyRateTimeout = 5 * time.Second
	dirtyRatePoll    = 100 * time.Millisecond
)

var errNoSamples = errors.New("QEMU samples no pages of a guest with less than 128 MiB of memory")

// DirtyRate measures how many bytes of a running guest's memory change within one second. QEMU compares hashes of a
// sample of the pages, which neither pauses nor slows the guest. The resolution is 1 MiB/s.
func DirtyRate(ctx context.Context, c *qmp.Client, memoryBytes uint64) (bytesPerSecond uint64, err error) {
	if memoryBytes < minSampledMemory {
		return 0, errNoSamples
	}
	ctx, cancel := context.WithTimeoutCause(ctx, dirtyRateTimeout,
		fmt.Errorf("QEMU did not finish the measurement within %v", dirtyRateTimeout))
	defer cancel()
	state, err := migrate.RunState(ctx, c)
	if err != nil {
		return 0, err
	}
	if state != "running" {
		return 0, fmt.Errorf("the guest is not running (%s)", state)
	}

	var result struct {
		Status  string `json:"status"`
		RateMiB *int64 `json:"dirty-rate"`
	}
	measured := func() (bool, error) {
		err := c.Execute(ctx, "query-dirty-rate", nil, &result)
		return result.Status == "measured", err
	}
	if _, err := measured(); err != nil {
		return 0, err
	}
	if result.Status != "measuring" { // Otherwise, share the measurement that is in progress.
		samples := min(max(maxSamples/max(memoryBytes>>30, 1), minSamplesPerGiB), maxSamplesPerGiB)
		err = c.Execute(ctx, "calc-dirty-rate", map[string]any{"calc-time": 1, "sample-pages": samples}, nil)
		if err != nil {
			return 0, err
		}
	}
	result.RateMiB = nil
	if err := wait.Poll(ctx, dirtyRatePoll, measured); err != nil {
		return 0, err
	}
	if result.RateMiB == nil || *result.RateMiB < 0 {
		return 0, errNoSamples
	}
	return uint64(*result.RateMiB) << 20, nil
}
