package colo

import (
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// TestThrottleIsReported also shows that auto-converge is on during the first copy, and off after the session.
func TestThrottleIsReported(t *testing.T) {
	q, c := newFake(t, tiny(11))
	q.busy, q.throttle = true, 65
	var reports []int
	s, err := Arm(within(t), c, Options{OnRunning: func(percent int) { reports = append(reports, percent) }}, drain{})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(reports, 65) {
		t.Errorf("got the reports %v, want 65 among them", reports)
	}
	if err := s.Disarm(within(t)); err != nil {
		t.Fatal(err)
	}
	q.wantOut(t)
}

func TestLastPassOfThrottledGuest(t *testing.T) {
	for _, tc := range []struct {
		throttle int
		pass     time.Duration
		want     bool
	}{
		{0, 500 * time.Millisecond, false}, // It may still converge.
		{30, 500 * time.Millisecond, true},
		{98, 2 * time.Second, false},
		{99, 2 * time.Second, true},
		{99, 4 * time.Second, false},
	} {
		now := time.Now()
		p := passes{began: now.Add(-20 * time.Second), done: 3, first: 10 * time.Second, each: tc.pass, turned: now}
		info := migrate.Info{Throttle: tc.throttle, RAM: migrate.RAM{Passes: 4, Sent: 200 << 20, Remaining: 1 << 20}}
		p.hopeless(info)
		if got := p.endless(info.RAM, now, now); got != tc.want {
			t.Errorf("throttle %d%%, passes of %v: got stop = %t, want %t", tc.throttle, tc.pass, got, tc.want)
		}
	}
}

func TestHopeless(t *testing.T) {
	var p passes
	for _, step := range []struct {
		throttle int
		sent     uint64
		want     bool
	}{{0, 500, false}, {98, 1000, false}, {99, 2000, false}, {99, 2300, false}, {99, 2301, true}} {
		got := p.hopeless(migrate.Info{Throttle: step.throttle, RAM: migrate.RAM{Sent: step.sent, Total: 100}})
		if got != step.want {
			t.Errorf("throttle %d%%, %d bytes sent: got %t, want %t", step.throttle, step.sent, got, step.want)
		}
	}
}
