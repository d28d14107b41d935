package wait

import (
	"sync/atomic"
	"time"
)

// Watchdog notices a call that hangs. It counts ticks and does not look at a clock, so a pause of this process is not taken for a hang.
type Watchdog struct {
	pending atomic.Int32
	begun   atomic.Uint64
}

// During runs a call that must not hang.
func (w *Watchdog) During(f func() error) error {
	w.begun.Add(1)
	w.pending.Add(1)
	defer w.pending.Add(-1)
	return f()
}

// Calls returns how many calls have begun, and how many of them have not returned.
func (w *Watchdog) Calls() (begun uint64, pending int32) { return w.begun.Load(), w.pending.Load() }

// Hangs returns true when a call has been pending for limit ticks in which no other has begun, or false when stop is closed.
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
