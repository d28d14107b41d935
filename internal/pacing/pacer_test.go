package pacing

import (
	"testing"
	"time"
)

const ms = time.Millisecond

var start = time.Unix(1e9, 0)

// settled returns a Pacer at the start of an epoch. Apart from one stall, the earlier pauses had the given length.
func settled(maxPause int, pause time.Duration) *Pacer {
	p := &Pacer{Epoch: 25 * ms, MaxQuiet: time.Second, MaxPause: maxPause}
	p.Start(start)
	for range 7 {
		p.Next(start, pause, false)
	}
	p.Next(start, time.Second, false)
	return p
}

func TestEndOfEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		maxPause int
		pause    time.Duration // this and the other times are in milliseconds
		output   []time.Duration
		idle     bool
		want     time.Duration
	}{
		"an idle guest is not kept waiting":    {10, 5, []time.Duration{1}, true, 1},
		"output is quiet for one pause":        {50, 5, []time.Duration{9, 13}, false, 18},
		"sparse output hardly waits":           {50, 8, []time.Duration{16, 17}, false, 18},
		"output has waited for six pauses":     {50, 5, []time.Duration{9, 38}, false, 39},
		"long pauses":                          {50, 60, []time.Duration{10, 90}, false, 100},
		"an administrator's limit":             {10, 5, []time.Duration{1}, false, 45},
		"the limit yields to the longest wait": {1, 5, []time.Duration{1}, false, 100},
		"idle without output":                  {50, 5, nil, true, 1000},
		"busy without output":                  {50, 5, nil, false, 200},
		"busy without output, long pauses":     {50, 30, nil, false, 600},
		"fixed epochs ignore output":           {0, 5, []time.Duration{1}, true, 25},
	} {
		p := settled(c.maxPause, c.pause*ms)
		for _, at := range c.output {
			p.Output(start.Add(at * ms))
		}
		if got := p.End(c.idle).Sub(start); got != c.want*ms {
			t.Errorf("%s: got an epoch of %v, want %v", name, got, c.want*ms)
		}
	}
}

func TestEpochsWithoutOutput(t *testing.T) {
	p := settled(50, ms)
	p.Output(start)
	for i, step := range []struct {
		costly bool
		want   time.Duration
	}{{false, 200}, {false, 400}, {true, 200}, {true, 100}, {true, 50}, {true, 25}, {true, 25}, {false, 50}} {
		now := p.End(true)
		p.Next(now, ms, step.costly)
		if got := p.End(true).Sub(now); got != step.want*ms {
			t.Errorf("epoch %d: got %v, want %v", i, got, step.want*ms)
		}
	}
}

func TestFixedEpochsKeepTheirSchedule(t *testing.T) {
	for resumed, want := range map[time.Duration]time.Duration{30: 50, 45: 70, 10: 35} {
		p := settled(0, ms)
		p.Next(start.Add(resumed*ms), ms, false)
		if got := p.End(false).Sub(start); got != want*ms {
			t.Errorf("resumed after %v: got the next end at %v, want %v", resumed*ms, got, want*ms)
		}
	}
}
