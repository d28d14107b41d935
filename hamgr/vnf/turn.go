package vnf

import "time"

// Turn is a transaction on the tables, and the handler's only source of time and randomness. It is valid until the
// handler returns.
type Turn struct {
	*turn
	number uint64
}

// turn is the state of the current Turn. Each Function has one, which it reuses.
type turn struct {
	number     uint64 // incremented at the start and the end of a turn, so odd while one runs
	record     uint64 // the number of the log record for this turn's changes
	needs      uint64 // the latest log record that the turn's reads depend on
	changes    []byte
	ends       []int // the end offset of each change in changes
	time       int64
	seed       uint64
	packets    [][]byte // the packets to send
	sendBuffer []byte   // backing memory for packets
	replaying  bool     // the backup is replaying a packet, and must not send anything
}

func (t Turn) current() *turn {
	if t.turn == nil || t.number != t.turn.number {
		panic("vnf: a turn was used after it ended; is a goroutine of the handler still running?")
	}
	return t.turn
}

// Now returns the time at which the packet arrived. A replay on the backup gets the same time.
func (t Turn) Now() time.Time { return time.Unix(0, t.current().time) }

// Rand returns a pseudo-random number that is suitable for choosing a port or an address, but not for secrets. A replay
// on the backup gets the same numbers.
func (t Turn) Rand() uint64 { // SplitMix64
	s := t.current()
	s.seed += 0x9e3779b97f4a7c15
	z := (s.seed ^ s.seed>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Send copies a packet, and writes it to Config.Out once the backup has everything that the turn has read and written.
func (t Turn) Send(packet []byte) {
	s := t.current()
	if s.replaying {
		return
	}
	if len(s.sendBuffer)+len(packet) > cap(s.sendBuffer) {
		s.sendBuffer = make([]byte, 0, max(64<<10, len(packet)))
	}
	at := len(s.sendBuffer)
	s.sendBuffer = append(s.sendBuffer, packet...)
	s.packets = append(s.packets, s.sendBuffer[at:len(s.sendBuffer):len(s.sendBuffer)])
}

// begin starts a turn at a Unix time in nanoseconds. The caller holds mu.
func (f *Function) begin(time int64, seed uint64) Turn {
	t := &f.turn
	t.number++
	t.record, t.needs, t.time, t.seed = f.last+1, 0, time, seed
	t.changes, t.ends, t.packets = t.changes[:0], t.ends[:0], t.packets[:0]
	return Turn{t, t.number}
}

func (t *turn) end() { t.number++ }

// change returns the encoding of the turn's change number i.
func (t *turn) change(i int) []byte {
	from := 0
	if i > 0 {
		from = t.ends[i-1]
	}
	return t.changes[from:t.ends[i]]
}
