package detour

import (
	"testing"
	"time"
)

func TestWhenTheSizeIsProbed(t *testing.T) {
	p := newPair(t, ipv4)
	const large, answered, current = 8972, 9, 10
	due, early := p.now.Add(-checkInterval), p.now.Add(-time.Millisecond)
	sent := func(proven, size, misses int) sizeCheck { return sizeCheck{proven, size, current, p.now, misses} }
	for name, c := range map[string]struct {
		before   sizeCheck
		datagram int
		want     sizeCheck
	}{
		"first probe":       {sizeCheck{}, large, sent(0, large, 0)},
		"unknown size":      {sizeCheck{}, 0, sizeCheck{}},
		"proven size":       {sizeCheck{proven: large, sent: due}, 1472, sent(large, large, 0)},
		"early":             {sizeCheck{proven: large, sent: early}, 0, sizeCheck{proven: large, sent: early}},
		"awaits its reply":  {sizeCheck{large, large, answered, due, 0}, 0, sizeCheck{large, large, answered, due, 0}},
		"overtaken":         {sizeCheck{large, large, answered - 1, early, 0}, 0, sent(large, large, 1)},
		"third miss":        {sizeCheck{large, large, 1, early, 2}, 0, sizeCheck{large, 0, 1, early, 3}},
		"never passed":      {sizeCheck{1472, large, 1, due, 0}, large, sent(1472, large, 0)},
		"above the own MTU": {sizeCheck{proven: 2 * large, misses: 3}, 0, sizeCheck{sent: p.now}},
	} {
		o := &peer{size: c.before, sequence: current}
		o.First, o.tcp.datagram, o.paths[firstPath].sequence = p.b.cfg.First, c.datagram, answered
		if p.a.probeSize(o, p.now); o.size != c.want {
			t.Errorf("%s: got %+v, want %+v", name, o.size, c.want)
		}
	}
}

func TestOnlyThePendingProbeProvesASize(t *testing.T) {
	c := sizeCheck{proven: 1472, pending: 8972, sequence: 5, misses: 2}
	if c.replied(4); c.proven != 1472 {
		t.Errorf("got %+v after an old reply, want no change", c)
	}
	for range 2 { // A reply can be duplicated.
		if c.replied(5); c != (sizeCheck{proven: 8972, sequence: 5}) {
			t.Errorf("got %+v, want the size to be proven", c)
		}
	}
}

func TestOnlyUndecidedChecksAreRepeatedEarly(t *testing.T) {
	for failures, want := range []bool{false, true, true, false} {
		if got := new(peer).checkDue(failures, 0); got != want {
			t.Errorf("got %v after %d failures, want %v", got, failures, want)
		}
	}
}
