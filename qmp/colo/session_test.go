package colo

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// play has a session with a fake that speaks a golden one.
func play(t *testing.T, g *golden) *summary {
	t.Helper()
	q, c := newFake(t, g)
	ctx, sum := within(t), newSummary()
	s := arm(t, c, sum)
	sum.line(nil)
	q.set("colo", "running")
	err := s.Ready()
	for range epochsIn(g) {
		if err == nil {
			err = s.WaitRequest(ctx)
		}
		stopped := false
		var state []byte
		if err == nil {
			state, err = s.Capture(ctx, func() error { stopped = true; return nil }, sum)
		}
		if err != nil || !stopped {
			t.Fatalf("stopped %t: %v", stopped, err)
		}
		sum.line(state)
		err = s.Resume()
	}
	if err != nil {
		t.Fatal(err)
	}
	q.disarm(t, s)
	if q.problem != nil {
		t.Error(q.problem)
	}
	if q.caps["xbzrle"] || !q.caps["events"] {
		t.Errorf("capabilities %v", q.caps)
	}
	return sum
}

// epochsIn counts the checkpoints of a session by the agent's answers to them.
func epochsIn(g *golden) (n int) {
	for _, t := range g.Turns {
		if t.agent && bytes.Equal(t.data, []byte{0, 0, 0, 5, 0, 0, 0, 6}) {
			n++
		}
	}
	return n
}

// tiny is a golden session made by hand, for tests of what goes wrong.
func tiny(major int) *golden {
	g := &golden{Version: Version{Major: major}}
	say := func(agent bool, b ...byte) { g.Turns = append(g.Turns, turn{agent, b}) }
	say(false, begin().end().b...)
	if major >= returnPathMajor {
		say(true, 0, 1, 0, 4, 0, 0, 0, 0)
	}
	say(true, 0, 0, 0, 0)
	for range 3 {
		e := new(build).epoch(pageOf(1), "state\x00").b
		say(false, e[:4]...)
		say(true, 0, 0, 0, 2)
		say(false, e[4:]...)
		say(true, 0, 0, 0, 5, 0, 0, 0, 6)
	}
	return g
}

// TestEarlyAnswer: a QEMU that has its answer before its device state was read waits for nothing. If the rest never comes, there is no checkpoint.
func TestEarlyAnswer(t *testing.T) {
	for _, breaks := range []bool{false, true} {
		g := &golden{Version: Version{Major: 11}}
		for _, said := range tiny(11).Turns {
			last := len(g.Turns) - 1
			if said.agent && bytes.Equal(said.data, []byte{0, 0, 0, 5, 0, 0, 0, 6}) {
				whole := g.Turns[last].data
				state := len(whole) - len("state\x00")
				g.Turns[last].data = whole[:state]
				g.Turns = append(g.Turns, said, turn{false, whole[state:]})
				continue
			}
			g.Turns = append(g.Turns, said)
		}
		q, c := newFake(t, g)
		if breaks {
			q.change = func(i int, data []byte) []byte {
				if i == len(g.Turns)-1 {
					return data[:3]
				}
				return data
			}
		}
		ctx, s := within(t), arm(t, c, drain{})
		q.set("colo", "running")
		err := s.Ready()
		taken := 0
		for range epochsIn(g) {
			if err == nil {
				err = s.WaitRequest(ctx)
			}
			if err == nil {
				if _, err = s.CaptureEarly(ctx, nil, s.Resume, drain{}); err == nil {
					taken++
				}
			}
		}
		if want := epochsIn(g); breaks && (!errors.Is(err, ErrTruncated) || taken != want-1) || !breaks && (err != nil || taken != want) {
			t.Errorf("it breaks off: %v: %d checkpoints of %d, %v", breaks, taken, want, err)
		}
		q.disarm(t, s)
		if q.problem != nil && !breaks {
			t.Error(q.problem)
		}
	}
}

func TestTinySession(t *testing.T) {
	for _, major := range []int{7, 10, 11} {
		if s := play(t, tiny(major)); s.epochs != 4 {
			t.Errorf("QEMU %d: %s", major, s)
		}
	}
}

// TestDevicesState: its end is found by QEMU's word.
func TestDevicesState(t *testing.T) {
	for want, change := range map[error]func(b []byte) []byte{
		ErrProtocol:  func(b []byte) []byte { return append(b[:len(b)-1], secFooter) }, // it has no end
		ErrTruncated: func(b []byte) []byte { return b[:len(b)-1] },                    // QEMU dies in it
	} {
		q, c := newFake(t, tiny(11))
		q.change = func(_ int, b []byte) []byte { return change(bytes.Clone(b)) }
		if _, err := Arm(within(t), c, Options{}, drain{}); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
		q.wantOut(t)
	}
}

// The limit must be 0 under emulation, however it was asked for, and QEMU's own afterwards.
func TestDowntimeLimit(t *testing.T) {
	for _, tc := range []struct {
		kvm  bool
		ask  time.Duration
		want int
	}{{true, 0, 300}, {true, time.Second, 1000}, {false, 0, 0}, {false, time.Second, 0}} {
		q, c := newFake(t, tiny(11))
		q.kvm, q.downtime = tc.kvm, -1
		s, err := Arm(within(t), c, Options{DowntimeLimit: tc.ask}, drain{})
		during := q.downtime
		if err == nil {
			err = s.Disarm(within(t))
		}
		if err != nil || during != tc.want || q.downtime != 300 {
			t.Errorf("%+v: limit %d ms, then %d, %v", tc, during, q.downtime, err)
		}
	}
}

func TestArmFailures(t *testing.T) {
	full := errors.New("replica is full")
	for name, tc := range map[string]struct {
		spoil func(*fakeQEMU)
		sink  Sink
		want  error
		text  string
	}{
		"no COLO":      {spoil: func(q *fakeQEMU) { delete(q.caps, "x-colo") }, want: ErrUnsupported, text: "does not accept"},
		"paused guest": {spoil: func(q *fakeQEMU) { q.run = "paused" }, text: `"paused"; only a running one`},
		"parameters":   {spoil: func(q *fakeQEMU) { q.refuse["migrate-set-parameters"] = errors.New("too much") }, text: "too much"},
		"getfd":        {spoil: func(q *fakeQEMU) { q.refuse["getfd"] = errors.New("no files") }, text: "no files"},
		"migrate":      {spoil: func(q *fakeQEMU) { q.refuse["migrate"] = errors.New("not now") }, text: "not now"},
		"sink":         {sink: &failing{at: "layout", err: full}, want: full},
		"dies": {spoil: func(q *fakeQEMU) { q.change = func(_ int, b []byte) []byte { return b[:len(b)/2] } },
			want: ErrTruncated, text: "at byte"},
		"speaks otherwise": {spoil: func(q *fakeQEMU) {
			q.change = func(_ int, b []byte) []byte { return append(bytes.Repeat([]byte{9}, 8), b[8:]...) }
		}, want: ErrProtocol, text: "magic"},
	} {
		t.Run(name, func(t *testing.T) {
			q, c := newFake(t, tiny(11))
			if tc.spoil != nil {
				tc.spoil(q)
			}
			if tc.sink == nil {
				tc.sink = drain{}
			}
			s, err := Arm(within(t), c, Options{}, tc.sink)
			if s != nil || err == nil || tc.want != nil && !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.text) {
				t.Fatalf("%v; %v", s, err)
			}
			if name == "paused guest" {
				q.run = "running"
			}
			q.wantOut(t)
		})
	}
}

// A QEMU with the regression of 10.0.0 ends the migration instead of going on with COLO.
func TestArmOnAQEMUThatCompletes(t *testing.T) {
	g := tiny(10)
	g.Turns = g.Turns[:1]
	q, c := newFake(t, g)
	q.change = func(_ int, b []byte) []byte {
		q.set("completed", "postmigrate")
		return b
	}
	q.golden.Version = Version{Major: 11} // so that nothing sets "colo" after this turn
	_, err := Arm(within(t), c, Options{}, drain{})
	if !errors.Is(err, ErrUnsupported) {
		t.Fatal(err)
	}
	q.wantOut(t)
	if !slices.Contains(q.commands, "cont") {
		t.Error("the guest was left stopped")
	}
}

func TestCaptureFailures(t *testing.T) {
	full := errors.New("buffer is full")
	ok := func() error { return nil }
	for name, tc := range map[string]struct {
		change  func(turn int, b []byte) []byte
		stopped func() error
		sink    Sink
		want    error
	}{
		"stopped": {stopped: func() error { return full }, want: full},
		"sink":    {stopped: ok, sink: &failing{at: "page", err: full}, want: full},
		"dies":    {stopped: ok, change: func(i int, b []byte) []byte { return b[:min(len(b), 3000+i*1000)] }, want: ErrTruncated},
	} {
		t.Run(name, func(t *testing.T) {
			q, c := newFake(t, tiny(11))
			q.change = func(i int, b []byte) []byte {
				if i < 5 || tc.change == nil {
					return b
				}
				return tc.change(i-5, b)
			}
			s := arm(t, c, drain{})
			if tc.sink == nil {
				tc.sink = drain{}
			}
			s.Ready()
			if err := s.WaitRequest(within(t)); err != nil {
				t.Fatal(err)
			}
			state, err := s.Capture(within(t), tc.stopped, tc.sink)
			if !errors.Is(err, tc.want) || state != nil {
				t.Fatalf("%q, %v", state, err)
			}
			q.disarm(t, s)
		})
	}
}

func TestContextEndsASession(t *testing.T) {
	g := tiny(11)
	g.Turns = g.Turns[:3] // QEMU never asks for a checkpoint
	q, c := newFake(t, g)
	s := arm(t, c, drain{})
	s.Ready()
	cause := errors.New("the order was withdrawn")
	ctx, cancel := context.WithCancelCause(t.Context())
	time.AfterFunc(10*time.Millisecond, func() { cancel(cause) })
	if err := s.WaitRequest(ctx); !errors.Is(err, cause) {
		t.Fatal(err)
	}
	if err := s.WaitRequest(t.Context()); !errors.Is(err, ErrTruncated) {
		t.Fatalf("after the end: %v", err)
	}
	q.disarm(t, s)
}

func TestRecover(t *testing.T) {
	for name, tc := range map[string]struct {
		colo           bool
		migration, run string
		wantRun        string
		want           []string // commands that change something
	}{
		"nothing":         {false, "none", "running", "running", nil},
		"paused by user":  {false, "none", "paused", "paused", nil},
		"other migration": {false, "active", "running", "running", nil},
		"in its session":  {true, "colo", "colo", "running", []string{"migrate-set-parameters", "x-colo-lost-heartbeat", "migrate-set-parameters", "set-action", "migrate-set-capabilities"}},
		"first copy":      {true, "active", "running", "running", []string{"migrate_cancel", "migrate-set-parameters", "set-action", "migrate-set-capabilities"}},
		"left stopped":    {true, "completed", "postmigrate", "running", []string{"cont", "migrate-set-parameters", "set-action", "migrate-set-capabilities"}},
		"cleanup only":    {true, "failed", "running", "running", []string{"migrate-set-parameters", "set-action", "migrate-set-capabilities"}},
		"paused, cleanup": {true, "completed", "paused", "paused", []string{"migrate-set-parameters", "set-action", "migrate-set-capabilities"}},
	} {
		t.Run(name, func(t *testing.T) {
			q, c := newFake(t, tiny(11))
			q.caps["x-colo"], q.caps["return-path"] = tc.colo, tc.colo
			q.migration, q.run = tc.migration, tc.run
			if err := Recover(within(t), c); err != nil {
				t.Fatal(err)
			}
			var did []string
			for _, c := range q.commands {
				if !strings.HasPrefix(c, "query") && c != "qom-set" {
					did = append(did, c)
				}
			}
			if q.run != tc.wantRun || q.caps["x-colo"] || !slices.Equal(did, tc.want) {
				t.Errorf("guest %q, %v, did %v, want %v", q.run, q.caps, did, tc.want)
			}
		})
	}
}

// A QEMU that does not come out of its session must not hold an agent for ever.
func TestRecoverIsBounded(t *testing.T) {
	q, c := newFake(t, tiny(11))
	q.caps["x-colo"], q.migration, q.run = true, "colo", "colo"
	q.refuse["x-colo-lost-heartbeat"] = errors.New("not yet")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := Recover(ctx, c)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "not yet") {
		t.Fatal(err)
	}
}
