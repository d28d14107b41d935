package vnf

import (
	"context"
	"fmt"
	"math"
	"net"
	"time"
)

// This file is the sending side of replication. The master appends the changes of each turn (transaction) to a log, a
// stream of records; see log.go. The backup acknowledges them; see acks.go. Each acknowledgement releases held output,
// and renews the lease during which the backup promises not to take over.

// master is the replication state of an instance that sends a log. Function.mu guards it.
type master struct {
	link     *link         // nil without a backup; output is not held then
	syncedAt uint64        // the record that completed the initial sync; output is held only if it is not zero
	pending  []byte        // records that have not been sent
	spare    []byte        // the buffer of the batch in flight, which is reused for pending
	sent     uint64        // the last record of the batch in flight; zero if there is none
	sentAt   time.Duration // when that batch was sent, by output.now
}

// link is the connection to a backup.
type link struct {
	context.Context // canceled with the cause when the connection ends
	end             context.CancelCauseFunc
	conn            net.Conn
	lease           time.Duration
	replay          bool          // the backup can replay packets
	acks            chan struct{} // notified after each acknowledgement
}

// replays reports whether turns are currently logged as packets instead of changes.
func (f *Function) replays() bool {
	return f.config.Mode == Replay && f.syncedAt > 0 && f.link != nil && f.link.replay
}

func (f *Function) log(kind byte, body []byte) {
	f.last++
	f.pending = appendRecord(f.pending, kind, body)
}

func (f *Function) logChanges(t *turn) {
	switch {
	case f.link == nil || len(t.changes) == 0: // There is no backup, or nothing to send to it.
	case len(t.changes) > maxRecord: // a turn cannot be split across records
		f.last++
		f.link.end(fmt.Errorf("a turn changed %d bytes of entries; the limit is %d", len(t.changes), maxRecord))
	default:
		f.log(recordChanges, t.changes)
	}
}

func (f *Function) logPacket(t *turn, seed uint64, packet []byte) {
	f.last++
	f.pending = appendPacket(f.pending, t, seed, packet)
}

// flush sends the pending records, unless a batch is still in flight. Records that accumulate meanwhile are sent
// together. Under load, that takes half the CPU time of sending each record separately, and lowers the latency.
func (f *Function) flush() {
	f.mu.Lock()
	if f.sent > 0 || f.link == nil || len(f.pending) == 0 {
		f.mu.Unlock()
		return
	}
	log, to := f.pending, f.link.conn
	if cap(f.spare) > 1<<20 { // do not keep the large buffer of a past backlog
		f.spare = nil
	}
	f.pending, f.spare = f.spare[:0], log
	f.sent, f.sentAt = f.last, f.out.now()
	f.mu.Unlock()
	f.counters.logged.Add(uint64(len(log)))
	_, _ = to.Write(log) // readReplies notices a broken connection
}

// requestAck logs a ping if the link is idle. Its acknowledgement renews the lease.
func (f *Function) requestAck() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.link != nil && f.sent == 0 && len(f.pending) == 0 {
		f.log(recordPing, nil)
	}
}

// goSolo lets the master run without a backup, and stops holding output. The caller holds mu.
func (f *Function) goSolo() {
	f.master = master{}
	f.out.reset(math.MaxUint64, forever)
}

// blockedOnBackup reports whether output is held for a backup that has disconnected. The caller holds mu.
func (f *Function) blockedOnBackup() bool {
	return f.stopped == nil && f.syncedAt > 0 && f.link.Err() != nil
}
