package wire

import "time"

const (
	// choiceWindow is the time over which a stream's throughput is measured. It is long enough to fill the sockets'
	// buffers, and equals the period of QEMU's bandwidth limit.
	choiceWindow = 100 * time.Millisecond
	// minBusyShare is the share of a stream's time from which compression may be what limits it.
	minBusyShare = 0.25
	// plainAdvantage is how much faster a stream must be without compression. At equal speed, fewer bytes are better.
	plainAdvantage = 1.1
	// The slower way is tried again after minHold windows. That number grows by holdGrowth whenever it loses again.
	minHold, holdGrowth, maxHold = 2, 4, 64
)

// compressionChoice turns compression off while a stream is faster without it.
//
// That depends on the link, the bandwidth limit, the data and the free CPU time of both hosts. So the choice does not
// predict it, but compares the stream's throughput with and without compression. A stream that spends little of its time
// on compression is limited by something else, and is never sent without it.
//
// The zero value compresses. One goroutine at a time may use it.
type compressionChoice struct {
	plain bool // the current window is sent without compression
	trial bool // it uses the way that was slower last time
	hold  int  // the number of windows between two trials
	left  int  // the windows until the next trial

	began time.Time     // the start of the current window
	bytes int           // what it has carried, before compression
	busy  time.Duration // the time that compressing those bytes took

	// These are the latest measurements, in bytes per second. compressorRate counts only the time in the compressor.
	plainRate, compressedRate, compressorRate float64
}

// next counts bytes that are about to be sent, and reports whether to compress them.
func (c *compressionChoice) next(now time.Time, bytes int) (compress bool) {
	if took := now.Sub(c.began); took >= choiceWindow {
		c.endWindow(float64(c.bytes) / took.Seconds())
		c.began, c.bytes, c.busy = now, 0, 0
	}
	c.bytes += bytes
	return !c.plain
}

// spent records the time that the compression of those bytes took.
func (c *compressionChoice) spent(d time.Duration) { c.busy += d }

// endWindow takes the throughput of a window, and decides about the next one.
func (c *compressionChoice) endWindow(rate float64) {
	if c.plain {
		c.plainRate = rate
	} else {
		c.compressedRate, c.compressorRate = rate, float64(c.bytes)/max(c.busy, 1).Seconds()
	}
	limiting := rate > minBusyShare*c.compressorRate
	plainWins := limiting && c.plainRate > plainAdvantage*c.compressedRate

	switch {
	case c.trial && plainWins == c.plain:
		c.trial, c.hold, c.left = false, minHold, minHold
	case c.trial:
		c.hold = min(max(holdGrowth*c.hold, minHold), maxHold)
		c.plain, c.trial, c.left = plainWins, false, c.hold
	case c.plain && !plainWins: // The link has become slower, the limit lower, or the stream has paused.
		c.plain, c.trial = false, true
	case limiting:
		if c.left--; c.left <= 0 {
			c.plain, c.trial = !c.plain, true
		}
	}
}
