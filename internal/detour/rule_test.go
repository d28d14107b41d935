package detour

import (
	"testing"
	"time"
)

func TestRule(t *testing.T) {
	const tick = 40 * time.Millisecond
	var (
		both, none    = Round{First: true, Second: true}, Round{}
		first, second = Round{First: true}, Round{Second: true}
		blocked       = Round{Second: true, Blocked: true}
		defective     = Round{First: true, Second: true, Defective: true}
	)
	// A step repeats a round. The detour must keep its state until the last of them, and then be as given.
	type step struct {
		round  Round
		lasts  time.Duration
		active bool
	}
	works, fails := step{first, time.Second, false}, step{second, 2 * tick, true}
	returns := func(after time.Duration) step { return step{both, after, false} }
	for name, steps := range map[string][]step{
		"failure and return":      {works, fails, {second, time.Hour, true}, returns(StableFor)},
		"single losses":           {works, {second, tick, false}, works, {second, tick, false}},
		"dead peer":               {works, {none, time.Hour, false}},
		"peer disappears":         {works, fails, {none, giveUpAfter, false}},
		"peer restarts":           {works, fails, {none, 20 * time.Second, true}, returns(StableFor + tick)},
		"busy peer":               {works, {none, 9 * tick, false}, fails, returns(StableFor)},
		"second network fails":    {works, fails, {first, 2 * tick, false}},
		"blocked":                 {works, {blocked, time.Minute, false}, {second, tick, true}, {blocked, time.Minute, true}},
		"peer wants it":           {works, {Round{First: true, PeerWants: true}, tick, true}, {none, tick, true}, returns(tick)},
		"blocked after a repair":  {works, fails, {Round{First: true, Second: true, Blocked: true}, tick, false}},
		"fast flapping":           {works, fails, {both, 9 * time.Second, true}, fails, returns(StableFor)},
		"first network is late":   {works, {none, 10 * tick, false}, fails, returns(13 * tick), fails, returns(StableFor)},
		"start during the outage": {fails, {second, settleTime, true}, returns(StableFor)},
		"defect":                  {works, {defective, tick, true}, {defective, time.Hour, true}, returns(StableFor)},
		"defect is better than nothing": {
			works, {defective, tick, true}, {Round{First: true, Defective: true}, 2 * tick, false},
			{Round{First: true, Defective: true}, time.Minute, false}, {defective, tick, true},
			{Round{First: true, Second: true, Defective: true, Blocked: true}, tick, false},
		},
		"slow flapping": {
			works, fails, returns(StableFor), fails, returns(30 * time.Second), fails, returns(90 * time.Second),
			fails, returns(270 * time.Second), fails, returns(maxStableFor),
			{first, maxStableFor, false}, fails, returns(StableFor),
		},
	} {
		t.Run(name, func(t *testing.T) {
			var r Rule
			now := time.Unix(0, 0)
			for i, s := range steps {
				want := r.Active()
				for left := s.lasts - tick; left >= 0; left -= tick {
					if left == 0 {
						want = s.active
					}
					now = now.Add(tick)
					if r.Observe(s.round, now); r.Active() != want {
						t.Fatalf("step %d, %v before its end: got active=%v, want %v", i, left, r.Active(), want)
					}
				}
				if s.round.PeerWants && r.Wants() {
					t.Fatal("got the peer's wish back, which would keep both nodes on the detour")
				}
			}
		})
	}
}
