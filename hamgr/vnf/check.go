package vnf

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Check fails the test if a second host would not go on as the first. It handles each packet twice. The second time the handler is a new
// one, with nothing but the tables, and all clocks but Turn.Now are wrong. This finds state outside of the tables, time.Now, random numbers
// of one's own, an order that a map has made, and goroutines that go on. It says which packet, table and key are concerned.
//
// A server that uses Do can be checked, too: in the test, embed its state in a struct with a method Packet, which does what the server does
// in its turns.
func Check(t *testing.T, fresh func() Handler, packets [][]byte) {
	t.Helper()
	first, before := New(fresh(), Config{Version: "checked"}), New(fresh(), Config{Version: "checked"})
	for i, p := range packets {
		clock := time.Now().UnixNano()
		run := func(f *Function) *turn {
			packet := bytes.Clone(p)
			turn := f.begin(clock, uint64(i))
			f.handler.Packet(turn, packet)
			turn.end()
			clear(packet) // nobody may keep it
			return turn.turn
		}
		one, two := run(first), (*turn)(nil)
		synctest.Test(t, func(*testing.T) {
			second := New(fresh(), Config{Version: "checked"})
			for i, table := range second.tables {
				table.adopt(before.tables[i])
			}
			two, before = run(second), second
			time.Sleep(time.Minute) // takes no time here, and a goroutine that goes on gets to use its turn
		})
		if a, b := first.difference(one, two); a != b {
			t.Fatalf("packet %d: the two hosts would disagree\n 1: %s\n 2: %s", i, a, b)
		}
		if !slices.EqualFunc(one.packets, two.packets, bytes.Equal) {
			t.Fatalf("packet %d: the two hosts would send different packets\n 1: %x\n 2: %x", i, one.packets, two.packets)
		}
	}
}

// difference describes the first change that two turns do not share.
func (f *Function) difference(one, two *turn) (string, string) {
	for i := range max(len(one.ends), len(two.ends)) {
		texts := [2]string{"nothing", "nothing"}
		var changes [2][]byte
		for side, t := range []*turn{one, two} {
			if i < len(t.ends) {
				changes[side] = t.change(i)
				texts[side] = f.describe(changes[side])
			}
		}
		if !bytes.Equal(changes[0], changes[1]) {
			return texts[0], texts[1]
		}
	}
	return "", ""
}
