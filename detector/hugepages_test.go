package detector

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/lease"
)

// Huge pages and the list of released guests share the end of a heartbeat without disturbing each other.
func TestHugePagesInHeartbeat(t *testing.T) {
	want := HugePages{Size2M: 512, Size1G: 3}
	sender := &Detector{cfg: Config{HugePagesFree: func() HugePages { return want }}}
	for _, released := range [][]string{nil, {"a", "b"}, slices.Repeat([]string{"a"}, allGuests)} {
		b := packet{Heartbeat: judge.Heartbeat{Sender: "h1"}}.marshal(1)
		b = appendReleased(appendEcho(b, lease.Echo{}), released)
		older, err := unmarshal(b, 1)
		if err != nil || older.hugePages != nil {
			t.Fatalf("got huge pages %v and error %v from an older version, want neither", older.hugePages, err)
		}

		p, err := unmarshal(sender.appendHugePages(b, released), 1)
		if err != nil {
			t.Fatal(err)
		}
		if p.released.all != older.released.all || !slices.Equal(p.released.hashes, older.released.hashes) {
			t.Errorf("got released guests %v, want %v", p.released, older.released)
		}

		receiver := &Detector{}
		receiver.noteHugePages(p)
		receiver.noteHugePages(older) // as on the second path
		if got, known := receiver.HugePagesFree("h1"); got != want || !known {
			t.Errorf("with %d released guests: got %v (known: %v), want %v", len(released), got, known, want)
		}
	}
}
