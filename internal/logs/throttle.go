package logs

import (
	"maps"
	"sync"
	"time"
)

const (
	throttlePeriod  = time.Minute
	maxThrottleKeys = 64
)

// Throttle limits log messages that another machine can trigger, so that it cannot fill the journal. It allows one
// message per key per minute, for at most 64 keys at a time. The zero value is ready to use.
type Throttle struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// Allow reports whether a message for key should be written now.
func (t *Throttle) Allow(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.last, func(_ string, at time.Time) bool { return now.Sub(at) >= throttlePeriod })
	if _, recent := t.last[key]; recent || len(t.last) >= maxThrottleKeys {
		return false
	}
	if t.last == nil {
		t.last = map[string]time.Time{}
	}
	t.last[key] = now
	return true
}
