package vnf

import (
	"fmt"
	"time"
)

// watch is the watchdog. It reports a handler that hangs, and disconnects a backup that has stopped acknowledging.
func (f *Function) watch() {
	for tick, reported := time.Tick(time.Second), int64(0); ; {
		select {
		case <-tick:
		case <-f.ctx.Done():
			return
		}
		since := f.busy.Load()
		if since > 0 && since != reported && f.out.now()-time.Duration(since) > stallTimeout {
			reported = since
			err := fmt.Errorf("a handler has not returned for %v; a turn must not block or call Do", stallTimeout)
			f.report(Report{f.generation.Load(), Hangs, err})
		}
		if !f.mu.TryLock() {
			continue
		}
		if f.link != nil && f.sent > 0 && f.out.now()-f.sentAt > stallTimeout {
			f.link.end(fmt.Errorf("it has acknowledged nothing for %v", stallTimeout))
		}
		f.mu.Unlock()
	}
}

// stallTimeout is the limit for steps that normally take milliseconds.
const stallTimeout = 10 * time.Second
