package vnf

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Check fails the test if a backup would not continue exactly like the master. It handles each packet twice. The second
// time, the handler is a new one that has only the tables, and every clock except Turn.Now is wrong. This reveals state
// outside the tables, uses of time.Now or of other random numbers, a dependency on map order, and goroutines that
// outlive their turn. A failure names the packet, the table and the key.
//
// To check a server that uses Do, embed its state in a test struct whose Packet method does what the server does in its
// turns.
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
			clear(packet) // exposes a handler that keeps the slice
			return turn.turn
		}

		one, two := run(first), (*turn)(nil)
		synctest.Test(t, func(*testing.T) {
			second := New(fresh(), Config{Version: "checked"})
			for i, table := range second.tables {
				table.adopt(before.tables[i])
			}
			two, before = run(second), second
			time.Sleep(time.Minute) // virtual time; lets a leftover goroutine run and use its expired turn
		})

		if a, b := first.difference(one, two); a != b {
			t.Fatalf("packet %d: the two hosts would disagree\n 1: %s\n 2: %s", i, a, b)
		}
		if !slices.EqualFunc(one.packets, two.packets, bytes.Equal) {
			t.Fatalf("packet %d: the two hosts would send different packets\n 1: %x\n 2: %x",
				i, one.packets, two.packets)
		}
	}
}

// difference describes the first change in which two turns differ. It returns empty strings if there is none.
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
