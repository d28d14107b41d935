package vnf

import (
	"sync/atomic"
	"time"
)

// Stats are the metrics of one instance. Turns, Dropped and Logged count from the start of the program.
type Stats struct {
	Generation uint64
	Serving    bool
	Protected  bool          // the backup has all entries
	Turns      uint64        // turns that have run
	Dropped    uint64        // packets and calls of Do that were rejected
	Logged     uint64        // bytes sent to backups
	Records    uint64        // the number of the latest log record
	Unsent     int           // bytes of the log that have not been sent yet
	Held       int           // packets and calls of Do that are waiting for the backup
	Delay      time.Duration // the latest time from sending to acknowledgement
	Entries    int
	Bytes      int // estimated memory of the entries
}

type counters struct {
	turns, dropped, logged atomic.Uint64
	delay                  atomic.Int64
}

// Stats returns the current metrics.
func (f *Function) Stats() Stats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stats()
}

// stats is Stats for a caller that holds mu.
func (f *Function) stats() Stats {
	entries, bytes := f.size()
	return Stats{
		Generation: f.order.Generation,
		Serving:    f.stopped == nil,
		Protected:  f.syncedAt > 0 && f.out.has(f.syncedAt) && f.link.Err() == nil,
		Turns:      f.counters.turns.Load(),
		Dropped:    f.counters.dropped.Load(),
		Logged:     f.counters.logged.Load(),
		Records:    f.last,
		Unsent:     len(f.pending),
		Held:       f.out.waiting(),
		Delay:      time.Duration(f.counters.delay.Load()),
		Entries:    entries,
		Bytes:      bytes,
	}
}

func (f *Function) size() (entries, bytes int) {
	for _, t := range f.tables {
		n, size := t.size()
		entries, bytes = entries+n, bytes+size
	}
	return entries, bytes
}
