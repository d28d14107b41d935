package wait

import "time"

// Backoff produces delays that start at Min, which must be positive, and double up to Max. It is not safe for
// concurrent use.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration // the previous delay, or zero before the first
}

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.Min), b.Max)
	return b.last
}

// Reset makes the next delay Min again.
func (b *Backoff) Reset() { b.last = 0 }
