package vnf

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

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
