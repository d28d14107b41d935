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

	"github.com/hamgr/hamgr/internal/wait"
)

// master is the log that this side writes. Function.mu guards it.
type master struct {
	link    *link         // to the backup; nil: there is none, and all output is open
	holds   uint64        // the first record that output waits for; 0: it is open
	pending []byte        // records that are not sent yet
	spare   []byte        // records that are on their way
	sent    uint64        // the last of these; 0: none is
	sentAt  time.Duration // see now
}

// link is the connection to a backup.
type link struct {
	context.Context // ends with the connection, and has the cause
	end             context.CancelCauseFunc
	conn            net.Conn
	lease           time.Duration
	replay          bool // the backup can handle packets again
	answers         chan struct{}
}

func (f *Function) replays() bool {
	return f.config.Mode == Replay && f.holds > 0 && f.link != nil && f.link.replay
}

func (f *Function) log(kind byte, body []byte) {
	f.last++
	f.pending = appendRecord(f.pending, kind, body)
}

func (f *Function) logChanges(t *turn) {
	switch {
	case f.link == nil || len(t.changes) == 0:
	case len(t.changes) > maxRecord: // half a turn is of no use to the backup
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

// flush sends the log. Only one piece of it is on its way at a time. Meanwhile the records of other turns gather, and go together: under
// load that costs half the CPU time, and less waiting, than to send each record at once.
func (f *Function) flush() {
	f.mu.Lock()
	if f.sent > 0 || f.link == nil || len(f.pending) == 0 {
		f.mu.Unlock()
		return
	}
	log, to := f.pending, f.link.conn
	if cap(f.spare) > 1<<20 { // much has waited once
		f.spare = nil
	}
	f.pending, f.spare = f.spare[:0], log
	f.sent, f.sentAt = f.last, f.out.now()
	f.mu.Unlock()
	f.counters.logged.Add(uint64(len(log)))
	_, _ = to.Write(log) // who reads the answers notices an error
}

// ask has the backup acknowledge something, which renews the lease.
func (f *Function) ask() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.link != nil && f.sent == 0 && len(f.pending) == 0 {
		f.log(recordNothing, nil)
	}
}

// solo has a master go on without a backup: all output is open. The caller holds mu.
func (f *Function) solo() {
	f.master = master{}
	f.out.reset(math.MaxUint64, forever)
}

// waits says that output is held for a backup that is gone. The caller holds mu.
func (f *Function) waits() bool { return f.stopped == nil && f.holds > 0 && f.link.Err() != nil }

// attach gives the backup at c a copy of all tables. Turns go on meanwhile, and their output is open. It returns nil when the backup has
// everything; from then on output is held.
func (f *Function) attach(l *link, o Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.Err() != nil { // there is another order
		return context.Cause(l)
	}
	f.master = master{link: l}
	f.out.reset(0, 0)
	f.last++
	h := hello{Protocol: protocol, Generation: o.Generation, Lease: o.Lease, Version: f.config.Version, Records: f.last}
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
	f.holds = f.last
	return f.await(l)
}

// await lets turns go on until the backup has all records of now. The caller holds mu.
func (f *Function) await(l *link) error {
	record := f.last
	f.mu.Unlock()
	f.goOn()
	for l.Err() == nil && !f.out.has(record) {
		select {
		case <-l.answers:
		case <-l.Done():
		}
	}
	f.mu.Lock()
	return context.Cause(l) // nil while it goes on
}

// readAnswers returns when the connection ends, or the backup refuses the log.
func (f *Function) readAnswers(l *link) error {
	in := readRecords(l.conn)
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
		case recordHas:
			if len(body) != 8 || !f.acknowledged(l, binary.LittleEndian.Uint64(body)) {
				return errors.New("the backup acknowledged records that were not sent")
			}
			f.goOn()
			wait.Notify(l.answers)
		case recordRefused:
			var r refusal
			if err := json.Unmarshal(body, &r); err != nil {
				return err
			}
			return &r
		}
	}
}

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
