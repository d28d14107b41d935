package wait

import (
	"sync/atomic"
	"time"
)

// Watchdog detects calls that hang. It counts ticks instead of reading a clock, so that it does not mistake a pause of
// the whole process for a hang.
type Watchdog struct {
	pending atomic.Int32
	begun   atomic.Uint64
}

// During runs f under the watchdog, and returns its error.
func (w *Watchdog) During(f func() error) error {
	w.begun.Add(1)
	w.pending.Add(1)
	defer w.pending.Add(-1)
	return f()
}

// Calls returns how many calls have begun, and how many of them have not returned.
func (w *Watchdog) Calls() (begun uint64, pending int32) { return w.begun.Load(), w.pending.Load() }

// Hangs blocks until a call has been pending for limit ticks during which no other call began, and returns true. It
// returns false if stop is closed first.
func (w *Watchdog) Hangs(stop <-chan struct{}, tick <-chan time.Time, limit int) bool {
	for last, ticks := uint64(0), 0; ticks < limit; {
		select {
		case <-stop:
			return false
		case <-tick:
		}
		ticks++
		if begun, pending := w.Calls(); pending == 0 || begun != last {
			last, ticks = begun, 0
		}
	}
	return true
}
