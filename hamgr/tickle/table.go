package tickle

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const (
	// Most is how many connections of a guest are known. Those that were silent longest make room.
	Most = 2048
	// closedFor is how long the last segments of a closed connection are ignored.
	closedFor = 30 * time.Second
	// bootsWithin bounds the time for which a guest that has booted is waited for.
	bootsWithin = 10 * time.Minute
	// scouts are tickled in each round until the guest answers at their address. Then all are, rounds times at most.
	scouts = 32
	rounds = 3
)

type flow struct{ guest, peer netip.AddrPort }

type entry struct {
	apiv1.Connection
	seen    time.Time
	stale   int       // so many more tickles are due
	tickled time.Time // the last time
}

// Table has the connections of one guest. It is for one goroutine.
type Table struct {
	open    map[flow]*entry
	closed  map[flow]time.Time
	booted  time.Time
	answers map[netip.Addr]bool // the guest has sent from these addresses since it booted
}

// NewTable begins with the connections that were known before, the newest first.
func NewTable(known []apiv1.Connection, now time.Time) *Table {
	t := &Table{open: map[flow]*entry{}, closed: map[flow]time.Time{}, answers: map[netip.Addr]bool{}}
	for i, c := range known[:min(len(known), Most)] {
		t.open[flow{c.Guest, c.Peer}] = &entry{Connection: c, seen: now.Add(-time.Duration(i))}
	}
	return t
}

// Saw takes a segment that the guest has sent.
func (t *Table) Saw(s Segment, now time.Time) {
	f := flow{s.Guest, s.Peer}
	if len(t.answers) < Most {
		t.answers[s.Guest.Addr()] = true
	}
	switch {
	case s.Closes:
		if delete(t.open, f); len(t.closed) < 16*Most {
			t.closed[f] = now
		}
	case s.Opens || now.Sub(t.closed[f]) > closedFor:
		delete(t.closed, f)
		t.open[f] = &entry{Connection: s.Connection, seen: now}
	}
}

// List returns the open connections, the newest first, and forgets what is too old or too much.
func (t *Table) List(now time.Time) []apiv1.Connection {
	maps.DeleteFunc(t.closed, func(_ flow, at time.Time) bool { return now.Sub(at) > closedFor })
	list := []apiv1.Connection{}
	for i, e := range t.newestFirst() {
		if i < Most {
			list = append(list, e.Connection)
		} else {
			delete(t.open, flow{e.Guest, e.Peer})
		}
	}
	return list
}

func (t *Table) newestFirst() []*entry {
	return slices.SortedFunc(maps.Values(t.open), func(a, b *entry) int {
		return cmp.Or(b.seen.Compare(a.seen), a.Peer.Compare(b.Peer), a.Guest.Compare(b.Guest))
	})
}

// Booted says that the guest knows none of its connections any more.
func (t *Table) Booted(now time.Time) {
	t.booted = now
	clear(t.answers)
	for _, e := range t.open {
		e.stale, e.tickled = rounds, time.Time{}
	}
}

// Due returns the connections to tickle in this round.
func (t *Table) Due(now time.Time) (due []apiv1.Connection) {
	if now.Sub(t.booted) > bootsWithin {
		return nil
	}
	var unanswered []*entry
	for _, e := range t.newestFirst() {
		switch {
		case e.stale == 0:
		case t.answers[e.Guest.Addr()]:
			e.stale--
			due = append(due, e.Connection)
		default:
			unanswered = append(unanswered, e)
		}
	}
	slices.SortStableFunc(unanswered, func(a, b *entry) int { return a.tickled.Compare(b.tickled) }) // each has its turn
	for _, e := range unanswered[:min(len(unanswered), scouts)] {
		e.tickled = now
		due = append(due, e.Connection)
	}
	return due
}
