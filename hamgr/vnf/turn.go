package vnf

import "time"

// Turn is what a handler may use besides its packet. It is over when the handler returns.
type Turn struct {
	*turn
	number uint64
}

// turn is the one under way. There is one for each function, and it is used again.
type turn struct {
	number  uint64 // odd during a turn
	record  uint64 // that this turn becomes if it changes anything
	needs   uint64 // the newest record with something that the turn has read
	changes []byte
	ends    []int // of each change
	time    int64
	seed    uint64
	packets [][]byte // to be sent
	room    []byte   // for them
	again   bool     // the master has sent them already
}

func (t Turn) current() *turn {
	if t.turn == nil || t.number != t.turn.number {
		panic("vnf: a turn was used after it ended; is a goroutine of the handler still running?")
	}
	return t.turn
}

// Now is the time at which the packet has arrived. The backup sees the same.
func (t Turn) Now() time.Time { return time.Unix(0, t.current().time) }

// Rand is a random number, good enough to choose a port or an address, and not for secrets. The backup sees the same.
func (t Turn) Rand() uint64 { // SplitMix64
	s := t.current()
	s.seed += 0x9e3779b97f4a7c15
	z := (s.seed ^ s.seed>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Send sends a packet to Config.Out as soon as the backup has all that the turn has read and written.
func (t Turn) Send(packet []byte) {
	s := t.current()
	if s.again {
		return
	}
	if len(s.room)+len(packet) > cap(s.room) {
		s.room = make([]byte, 0, max(64<<10, len(packet)))
	}
	at := len(s.room)
	s.room = append(s.room, packet...)
	s.packets = append(s.packets, s.room[at:len(s.room):len(s.room)])
}

func (f *Function) begin(time int64, seed uint64) Turn {
	t := &f.turn
	t.number++
	t.record, t.needs, t.time, t.seed = f.last+1, 0, time, seed
	t.changes, t.ends, t.packets = t.changes[:0], t.ends[:0], t.packets[:0]
	return Turn{t, t.number}
}

func (t *turn) end() { t.number++ }

func (t *turn) change(i int) []byte {
	from := 0
	if i > 0 {
		from = t.ends[i-1]
	}
	return t.changes[from:t.ends[i]]
}
