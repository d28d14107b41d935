package primary

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
)

const (
	watchdogTick  = 500 * time.Millisecond
	watchdogTicks = 8 // less than captureTimeout
)

// errNoCheckpoint ends the session of a QEMU that does not go on.
var errNoCheckpoint = fmt.Errorf("%w: it has not taken part in a checkpoint for %v", protocol.ErrHung, watchdogTick*watchdogTicks)

// watchdog sees that QEMU goes on while a session waits for it. It counts ticks and does not look at
// a clock: a hamgr that was paused itself has counted none.
type watchdog struct {
	waits atomic.Bool
	turns atomic.Uint64
}

// during marks a wait for QEMU.
func (w *watchdog) during(f func() error) error {
	w.turns.Add(1)
	w.waits.Store(true)
	defer w.waits.Store(false)
	return f()
}

// watch calls hung once when a single wait has lasted for too long. It returns then, or with ctx.
func (w *watchdog) watch(ctx context.Context, hung func()) {
	tick := time.NewTicker(watchdogTick)
	defer tick.Stop()
	last, ticks := uint64(0), 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if turn := w.turns.Load(); !w.waits.Load() || turn != last {
			last, ticks = turn, 0
			continue
		}
		if ticks++; ticks >= watchdogTicks {
			hung()
			return
		}
	}
}
