package vnf

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"time"
)

// backup is the log that this side reads. Function.mu guards it.
type backup struct {
	from     net.Conn      // the master; nil: there is none
	decoders []decoder     // for the master's tables
	partial  bool          // the tables have some of the entries only, or half a turn
	whole    uint64        // the generation of which they have all
	followed time.Duration // when something has come from the master
	lease    time.Duration // for how long after that it may go on alone
}

// patience is how long a host may take for something that takes milliseconds.
const patience = 10 * time.Second

var errFenced = errors.New("there is a newer master")

func (f *Function) accept() {
	for {
		c, err := f.config.Listener.Accept()
		switch {
		case err == nil:
			go f.follow(c)
		case f.life.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default: // too many open files, for example
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// follow reads a master's log until the connection ends, or this side cannot take it.
func (f *Function) follow(c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(patience))
	in := readRecords(c)
	kind, body, err := in.next()
	var h hello
	if err != nil || kind != recordHello || json.Unmarshal(body, &h) != nil {
		return // a stranger
	}
	answer, err := f.meet(c, h)
	if err == nil {
		_, err = c.Write(jsonRecord(recordWelcome, answer))
		_ = c.SetDeadline(time.Time{})
	}
	if err == nil {
		err = f.readLog(c, in, h.Generation)
	}
	refused, report := f.unfollow(c, h.Generation, err)
	if refused != nil {
		_ = c.SetDeadline(time.Now().Add(patience))
		if _, err := c.Write(jsonRecord(recordRefused, refused)); err == nil {
			_, _ = io.Copy(io.Discard, c) // what is not read would have the kernel reset the connection, and lose the reason
		}
	}
	f.report(report)
}

// meet decides whether a master's log can be taken. If so, the entries that this side has end here, so it takes an order of the same
// generation. A master that has none yet stops at the word of a newer one, and keeps its entries.
func (f *Function) meet(c net.Conn, h hello) (w welcome, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case h.Protocol != protocol:
		return w, refuse("the master writes its log in format %d, and this side reads %d: upgrade the older program", h.Protocol, protocol)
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
	case h.Generation == f.whole: // this side may be about to serve with it
		return w, refuse("this side has a complete copy of generation %d: a new copy needs a higher generation", h.Generation)
	}
	decoders, same, err := f.match(h.Tables)
	if err != nil {
		return w, err
	}
	f.leaveMaster()
	for _, t := range f.tables {
		t.reset()
	}
	f.backup = backup{from: c, decoders: decoders, partial: true, lease: h.Lease}
	f.last = h.Records
	return welcome{Replay: same && f.handler != nil && h.Version == f.config.Version}, nil
}

// match finds out how to read a master's tables. Entries that this version would lose are refused.
func (f *Function) match(theirs []schema) (decoders []decoder, same bool, err error) {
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
			return nil, false, refuse("this version of the program cannot read the master's table %s, which has keys %s and values %s: "+
				"add a vnf.Convert for these, or run the newer version here", s.Name, s.Key, s.Value)
		}
	}
	return decoders, same, nil
}

// readLog applies what has arrived, and acknowledges it.
func (f *Function) readLog(c net.Conn, in *records, generation uint64) error {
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
		if _, err := c.Write(appendRecord(nil, recordHas, binary.LittleEndian.AppendUint64(nil, last))); err != nil {
			return err
		}
	}
}

func (f *Function) apply(c net.Conn, kind byte, body []byte) (last uint64, err error) {
	f.enter()
	defer f.leave()
	if f.from != c {
		return 0, net.ErrClosed
	}
	f.followed = f.out.now()
	switch kind {
	case recordNothing:
	case recordCopied:
		f.partial, f.whole = false, f.order.Generation
	case recordChanges:
		err = f.applyChanges(body)
	case recordPacket:
		err = f.handleAgain(body)
	default:
		err = refuse("record %d of the log has the unknown kind %d", f.last+1, kind)
	}
	if err != nil {
		return 0, err
	}
	f.last++
	if f.config.Room > 0 {
		if _, size := f.size(); size > f.config.Room {
			return 0, refuse("the entries need %d bytes, but this side is limited to %d (vnf.Config.Room)", size, f.config.Room)
		}
	}
	return f.last, nil
}

func (f *Function) applyChanges(b []byte) (err error) {
	for len(b) > 0 && err == nil {
		if len(b) < 2 || int(b[0]) >= len(f.decoders) {
			return refuse("record %d of the log: %v", f.last+1, errShort)
		}
		b, err = f.decoders[b[0]](b[1], b[2:], f.last+1)
	}
	if err != nil {
		return refuse("record %d of the log: %v", f.last+1, err)
	}
	return nil
}

// handleAgain handles a packet as the master has. What has another outcome is not acknowledged, so nobody ever sees the master's.
func (f *Function) handleAgain(b []byte) error {
	if len(b) < packetSize || f.handler == nil {
		return refuse("record %d of the log: %v", f.last+1, errShort)
	}
	sums := b[packetSize:]
	n := int(binary.LittleEndian.Uint32(b[16:]))
	if n > len(sums)/4 {
		return refuse("record %d of the log: %v", f.last+1, errShort)
	}
	sums, packet := sums[:4*n], sums[4*n:]
	t := f.begin(int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:]))
	t.again = true
	f.handler.Packet(t, packet)
	t.end()
	t.again = false
	const cause = "replaying a packet gave a different result: %s. " +
		"Does the handler depend on anything besides its packet, its turn and the tables? Use vnf.Check to find out"
	for i := range t.ends {
		if 4*i == len(sums) || crc32.ChecksumIEEE(t.change(i)) != binary.LittleEndian.Uint32(sums[4*i:]) {
			return refuse(cause, f.describe(t.change(i))+" differs from the master")
		}
	}
	if n > len(t.ends) {
		return refuse(cause, fmt.Sprintf("the master changed %d entries, but this side changed %d", n, len(t.ends)))
	}
	return nil
}

func (f *Function) describe(change []byte) string {
	return f.tables[change[0]].describe(change[1], change[2:])
}

func (f *Function) size() (entries, bytes int) {
	for _, t := range f.tables {
		n, size := t.size()
		entries, bytes = entries+n, bytes+size
	}
	return entries, bytes
}

// leaveMaster ends the log that this side reads. Its goroutine tells the master why.
func (f *Function) leaveMaster() {
	if f.from != nil {
		_ = f.from.SetDeadline(time.Unix(1, 0))
		f.from = nil
	}
}

// unfollow returns what the master should hear of the end of its log, if anything, and what this side reports.
func (f *Function) unfollow(c net.Conn, generation uint64, err error) (refused *refusal, r Report) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r = Report{Generation: generation, Err: fmt.Errorf("the log of the master at %v has ended: %w", c.RemoteAddr(), err)}
	switch {
	case errors.As(err, &refused):
		if errors.Is(err, errFenced) {
			r.Generation, r.Event = f.order.Generation, Fenced
		} else if !refused.Early {
			r.Event = Refused
		}
	case f.life.Err() != nil:
		refused = refuse("it is closed")
	case f.from != c: // an order has ended it
		refused = refuse("the current generation is %d", f.order.Generation)
	default:
		r.Event = Lost
	}
	if refused != nil {
		refused.Generation = f.order.Generation
	}
	if f.from == c {
		f.from = nil
	}
	return refused, r
}
