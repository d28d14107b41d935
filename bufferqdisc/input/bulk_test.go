package input

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOmitBulk(t *testing.T) {
	l := newLab(t, 1, false)
	m, recorder := l.protect(RecorderConfig{})
	g := l.primary.guests[0]
	for name, c := range map[string]struct {
		omit, v6, copied bool
		protocol         byte
		size             int
		gso              uint16
	}{
		"bulk over IPv4":    {omit: true, protocol: unix.IPPROTO_TCP, size: 9000, gso: 1400},
		"bulk over IPv6":    {omit: true, v6: true, protocol: unix.IPPROTO_TCP, size: 9000, gso: 1400},
		"a request":         {omit: true, copied: true, protocol: unix.IPPROTO_TCP, size: 8000, gso: 1400},
		"a datagram":        {omit: true, copied: true, protocol: unix.IPPROTO_UDP, size: 1000},
		"bulk, not omitted": {copied: true, protocol: unix.IPPROTO_TCP, size: 9000, gso: 1400},
	} {
		m.OmitBulk(c.omit)
		before := m.Stats().Copied
		l.primary.write(ipFrame(g, c.v6, c.protocol, make([]byte, c.size), c.gso, true))
		_, err := g.receive(1)
		must(t, err)
		if copied := m.Stats().Copied > before; copied != c.copied {
			t.Errorf("%s: got a copy: %t, want %t", name, copied, c.copied)
		}
	}

	if got := recorder.Stats(); got.Missing > 0 {
		t.Errorf("got %+v, want no omitted packet to count as missing", got)
	}
}

// Omitted packets that are still queued must neither keep older copies, nor let newer ones expire.
func TestOmittedPacketsInTheAccount(t *testing.T) {
	a, now := newAccount(counters{}, false), time.Now()
	for i, step := range []struct {
		counters
		want uint64
	}{
		{counters{numbered: 5, skipped: 2}, 0},
		{counters{numbered: 106, skipped: 102, read: 5}, 3},
		{counters{numbered: 106, skipped: 102, read: 105}, 3},
		{counters{numbered: 106, skipped: 102, read: 106}, 4},
	} {
		if a.update(now, step.counters); a.takenCopy != step.want {
			t.Errorf("step %d: got copy %d as taken, want %d", i, a.takenCopy, step.want)
		}
	}
}
