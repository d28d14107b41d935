package vnf

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// This file is the receiving side of replication. The master sends a log, a stream of records with the changes of its
// turns (transactions); see log.go. The backup applies and acknowledges them. A generation numbers the orders that
// assign these roles.

// backup is the replication state of an instance that receives a log. Function.mu guards it.
type backup struct {
	masterConn   net.Conn      // nil if no master is connected
	decoders     []decoder     // indexed by the master's table IDs
	partial      bool          // the tables hold an incomplete copy, or part of a turn
	completeGen  uint64        // the generation of which the tables hold a complete copy
	lastRecordAt time.Duration // when the latest record arrived, by output.now
	lease        time.Duration // how long after that the master may still send replies
}

var errFenced = errors.New("there is a newer master")

func (f *Function) accept() {
	for {
		c, err := f.config.Listener.Accept()
		switch {
		case err == nil:
			go f.follow(c)
		case f.ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default: // such as too many open files
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// follow applies a master's log until the connection ends or this instance rejects the log.
func (f *Function) follow(c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	in := newRecordReader(c)
	kind, body, err := in.next()
	var h hello
	if err != nil || kind != recordHello || json.Unmarshal(body, &h) != nil {
		return // not a master
	}

	err = f.receiveLog(c, in, h)
	refused, report := f.unfollow(c, h.Generation, err)
	if refused != nil {
		_ = c.SetDeadline(time.Now().Add(stallTimeout))
		if _, err := c.Write(jsonRecord(recordRefused, refused)); err == nil {
			// Closing a socket with unread data resets the connection, and the master would lose the reason.
			_, _ = io.Copy(io.Discard, c)
		}
	}
	f.report(report)
}

// receiveLog answers a master's hello, and reads its log. It returns the reason why the log has ended.
func (f *Function) receiveLog(c net.Conn, in *recordReader, h hello) error {
	answer, err := f.acceptMaster(c, h)
	if err != nil {
		return err
	}
	_, err = c.Write(jsonRecord(recordWelcome, answer))
	_ = c.SetDeadline(time.Time{})
	if err != nil {
		return err
	}
	return f.readLog(c, in, h.Generation)
}

// acceptMaster decides whether to accept a master's log. Accepting clears the tables, so it requires an order to be the
// backup in the same generation. A serving instance that sees a newer generation stops, but keeps its entries.
func (f *Function) acceptMaster(c net.Conn, h hello) (w welcome, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case h.Protocol != protocolVersion:
		return w, refuse("the master writes its log in format %d, and this side reads %d: upgrade the older program",
			h.Protocol, protocolVersion)
	case h.Generation > f.order.Generation:
		early := refuse("this side has not received generation %d yet", h.Generation)
		early.Early = true
		if f.stopped == nil {
			f.fence(early)
			return w, fmt.Errorf("%w: %w", errFenced, early)
		}
		return w, early
	case h.Generation < f.order.Generation:
		return w, refuse("the current generation is %d, but the master has %d", f.order.Generation, h.Generation)
	case f.order.Role == Master:
		return w, refuse("this side is the master of generation %d", h.Generation)
	case h.Generation == f.completeGen: // this instance may be about to serve from that copy
		return w, refuse("this side has a complete copy of generation %d: a new copy needs a higher generation",
			h.Generation)
	}
	decoders, same, err := f.matchSchemas(h.Tables)
	if err != nil {
		return w, err
	}
	f.disconnectMaster()
	for _, t := range f.tables {
		t.reset()
	}
	f.backup = backup{masterConn: c, decoders: decoders, partial: true, lease: h.Lease}
	f.last = h.Records
	return welcome{Replay: same && f.handler != nil && h.Version == f.config.Version}, nil
}

// matchSchemas returns a decoder for each of the master's tables, and whether both instances have the same tables in
// the same order. It rejects a table that this version cannot read.
func (f *Function) matchSchemas(theirs []schema) (decoders []decoder, same bool, err error) {
	same = len(theirs) == len(f.tables)
	for i, s := range theirs {
		at := slices.IndexFunc(f.tables, func(t table) bool { return t.schema() == s })
		same = same && at == i
		convert, ok := f.upgrades[s]
		switch {
		case at >= 0:
			decoders = append(decoders, f.tables[at].apply)
		case ok:
			decoders = append(decoders, convert)
		default:
			return nil, false, refuse("this version of the program cannot read the master's table %s, "+
				"which has keys %s and values %s: add a vnf.Convert for these, or run the newer version here",
				s.Name, s.Key, s.Value)
		}
	}
	return decoders, same, nil
}

// readLog applies records, and acknowledges them whenever no further record is buffered.
func (f *Function) readLog(c net.Conn, in *recordReader, generation uint64) error {
	for {
		kind, body, err := in.next()
		if err != nil {
			return err
		}
		last, err := f.apply(c, kind, body)
		if err != nil {
			return err
		}
		if kind == recordCopied {
			f.report(Report{Generation: generation, Event: Copied})
		}
		if in.more() {
			continue
		}
		if _, err := c.Write(appendRecord(nil, recordAck, binary.LittleEndian.AppendUint64(nil, last))); err != nil {
			return err
		}
	}
}

// disconnectMaster interrupts the goroutine that reads the log, which then tells the master the reason.
func (f *Function) disconnectMaster() {
	if f.masterConn != nil {
		_ = f.masterConn.SetDeadline(time.Unix(1, 0))
		f.masterConn = nil
	}
}

// unfollow cleans up after a log has ended with err. It returns the refusal to send to the master, if any, and the
// report for the program.
func (f *Function) unfollow(c net.Conn, generation uint64, err error) (refused *refusal, r Report) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r = Report{Generation: generation}
	r.Err = fmt.Errorf("the log of the master at %v has ended: %w", c.RemoteAddr(), err)
	switch {
	case errors.As(err, &refused):
		if errors.Is(err, errFenced) {
			r.Generation, r.Event = f.order.Generation, Fenced
		} else if !refused.Early {
			r.Event = Refused
		}
	case f.ctx.Err() != nil:
		refused = refuse("it is closed")
	case f.masterConn != c: // a new order has disconnected the master
		refused = refuse("the current generation is %d", f.order.Generation)
	default:
		r.Event = Lost
	}
	if refused != nil {
		refused.Generation = f.order.Generation
	}
	if f.masterConn == c {
		f.masterConn = nil
	}
	return refused, r
}
