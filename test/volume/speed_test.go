package volume

import (
	"slices"
	"testing"
	"time"
)

func TestQueueCompletesRequestsAtItsSpeed(t *testing.T) {
	const ms = time.Millisecond
	write := func(offset int64) request { return request{opcode: fuseWrite, offset: offset, length: 1000} }
	read := func(offset int64) request { return request{opcode: fuseRead, offset: offset, length: 1000} }
	for _, c := range []struct {
		name     string
		speed    Speed
		requests []request // all arrive at the start
		want     []time.Duration
	}{
		{"no delay", Speed{}, []request{write(0), read(5000)}, []time.Duration{0, 0}},
		{
			"two at a time", Speed{Latency: 5 * ms, Parallel: 2},
			[]request{write(0), write(5000), write(7000), read(9000), read(0)},
			[]time.Duration{5 * ms, 5 * ms, 10 * ms, 10 * ms, 15 * ms},
		},
		{
			"shared bandwidth", Speed{Latency: 5 * ms, Bandwidth: 1e6},
			[]request{write(0), write(5000), read(9000)}, []time.Duration{6 * ms, 7 * ms, 8 * ms},
		},
		{
			"seeks", Speed{Seek: 4 * ms, Bandwidth: 1e6, Parallel: 1},
			[]request{write(5000), write(6000), write(0)}, []time.Duration{5 * ms, 6 * ms, 11 * ms},
		},
		{
			"a request without a seek overtakes", Speed{Seek: 4 * ms},
			[]request{write(5000), write(6000)}, []time.Duration{4 * ms, 0},
		},
		{
			"reads first", Speed{Latency: ms, Parallel: 1, ReadsFirst: true},
			[]request{write(0), write(5000), read(9000)}, []time.Duration{ms, 3 * ms, 2 * ms},
		},
	} {
		q := queue{speed: c.speed}
		for i, r := range c.requests {
			r.id = uint64(i)
			q.add(r)
		}
		got := make([]time.Duration, len(c.requests))
		for now := time.Duration(0); now < time.Second; now += ms {
			for r, ok := q.take(now); ok; r, ok = q.take(now) {
				got[r.id] = now
			}
		}
		if _, busy := q.nextDue(); busy || !slices.Equal(got, c.want) {
			t.Errorf("%s: got the completions %v and busy=%t, want %v", c.name, got, busy, c.want)
		}
	}
}
