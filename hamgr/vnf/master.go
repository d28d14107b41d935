package vnf

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"time"
)

// This file is the sending side of replication. The master appends the changes of each turn (transaction) to a log, a
// stream of records; see log.go. The backup acknowledges them. Each acknowledgement releases held output, and renews
// the lease during which the backup promises not to take over.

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

// solo lets the master run without a backup, and stops holding output. The caller holds mu.
func (f *Function) solo() {
	f.master = master{}
	f.out.reset(math.MaxUint64, forever)
}

// blockedOnBackup reports whether output is held for a backup that has disconnected. The caller holds mu.
func (f *Function) blockedOnBackup() bool {
	return f.stopped == nil && f.syncedAt > 0 && f.link.Err() != nil
}

// attach runs the initial sync of all tables to a backup. Turns continue meanwhile, and their output is not held until
// the last entry has been logged. attach returns nil once the backup has acknowledged everything.
func (f *Function) attach(l *link, o Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.Err() != nil { // a new order has arrived
		return context.Cause(l)
	}

	f.master = master{link: l}
	f.out.reset(0, 0)
	f.last++
	h := hello{
		Protocol: protocolVersion, Generation: o.Generation, Lease: o.Lease, Version: f.config.Version, Records: f.last,
	}

	for _, t := range f.tables {
		h.Tables = append(h.Tables, t.schema())
	}
	f.pending = jsonRecord(recordHello, h)
	for _, t := range f.tables {
		err := t.copyTo(func(changes []byte) error {
			f.log(recordChanges, changes)
			return f.await(l)
		})
		if err != nil {
			return err
		}
	}

	f.log(recordCopied, nil)
	f.syncedAt = f.last
	return f.await(l)
}

// await waits until the backup has acknowledged all records so far. The caller holds mu, which await releases while it
// waits.
func (f *Function) await(l *link) error {
	record := f.last
	f.mu.Unlock()
	f.pump()
	for l.Err() == nil && !f.out.has(record) {
		select {
		case <-l.acks:
		case <-l.Done():
		}
	}
	f.mu.Lock()
	return context.Cause(l) // nil while the link is up
}

// readReplies processes the backup's records until the connection ends or the backup rejects the log.
func (f *Function) readReplies(l *link) error {
	in := newRecordReader(l.conn)
	for {
		kind, body, err := in.next()
		if err != nil {
			return fmt.Errorf("the connection was closed: %w", err)
		}
		switch kind {
		case recordWelcome:
			var w welcome
			if err := json.Unmarshal(body, &w); err != nil {
				return err
			}
			f.mu.Lock()
			l.replay = w.Replay
			f.mu.Unlock()
		case recordAck:
			if len(body) != 8 || !f.acknowledged(l, binary.LittleEndian.Uint64(body)) {
				return errors.New("the backup acknowledged records that were not sent")
			}
			f.pump()
			notify(l.acks)
		case recordRefused:
			var r refusal
			if err := json.Unmarshal(body, &r); err != nil {
				return err
			}
			return &r
		}
	}
}

// acknowledged processes an acknowledgement, and reports whether it is valid. The lease counts from when the batch was
// sent, which is earlier than the backup starts counting.
func (f *Function) acknowledged(l *link, record uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.link != l || record > f.last {
		return false
	}
	until := time.Duration(0)
	if record >= f.sent && f.sent > 0 {
		f.counters.delay.Store(int64(f.out.now() - f.sentAt))
		until, f.sent = f.sentAt+l.lease, 0
	}
	f.out.acknowledge(record, until)
	return true
}
