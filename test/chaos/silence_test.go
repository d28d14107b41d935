package main

import (
	"testing"

	"github.com/hamgr/hamgr/test/commit/load"
)

func udp(sent, got int) load.Exchange { return load.Exchange{UDP: true, Sent: at(sent), Got: at(got)} }

func TestSilence(t *testing.T) {
	tcp := func(sent, got int) load.Exchange { return load.Exchange{Sent: at(sent), Got: at(got)} }
	failed := func(x load.Exchange) load.Exchange { x.Err = errSlow; return x }
	for name, c := range map[string]struct {
		asks    []load.Exchange
		excused []period
		want    float64
	}{
		"idle clients":          {asks: []load.Exchange{udp(0, 10), udp(900, 920)}, want: 20},
		"TCP backoff":           {asks: []load.Exchange{udp(0, 10), tcp(0, 900)}, want: 10},
		"another is answered":   {asks: []load.Exchange{tcp(500, 600), udp(100, 900)}, want: 500},
		"errors are no answers": {asks: []load.Exchange{failed(tcp(0, 500)), failed(udp(100, 900))}, want: 800},
		"outside the period":    {asks: []load.Exchange{udp(-900, -800), udp(-700, 50), udp(900, 5000)}, want: 100},
		"overlapping excuses": {
			asks: []load.Exchange{udp(0, 900)}, want: 500,
			excused: []period{{at(800), at(2000)}, {at(100), at(400)}, {at(200), at(300)}},
		},
	} {
		longest, when := silence(c.asks, period{at(0), at(1000)}, c.excused)
		if when.without(c.excused) != longest {
			t.Errorf("%s: got the period %v, want that of the longest silence", name, when)
		}
		if got := ms(longest); got != c.want {
			t.Errorf("%s: got %v ms, want %v", name, got, c.want)
		}
	}
}
