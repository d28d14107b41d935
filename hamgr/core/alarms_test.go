package core

import (
	"errors"
	"testing"
)

// TestEventsAfter checks that a caller learns when the requested events have been discarded.
func TestEventsAfter(t *testing.T) {
	var s State
	for i := range uint64(eventsKept + 5) {
		s.Events = appended(s.Events, Event{Index: 10 + i})
	}
	for index, want := range map[uint64]struct {
		n   int
		all bool
	}{3: {eventsKept, false}, 14: {eventsKept, false}, 15: {eventsKept - 1, true}, 400: {0, true}} {
		if list, all := s.EventsAfter(index); len(list) != want.n || all != want.all {
			t.Errorf("after %d: %d events, all: %t; want %+v", index, len(list), all, want)
		}
	}
}

// TestAlarmsTold checks that the memo is stored without creating an event.
func TestAlarmsTold(t *testing.T) {
	var s State
	if err := Apply(&s, 1, Command{Kind: AlarmsTold, Alarms: `{"index":1}`}); err != nil || s.Alarms != `{"index":1}` || len(s.Events) > 0 {
		t.Errorf("got %+v, %v, want the memo stored and no event", s, err)
	}
	if err := Apply(&s, 2, Command{Kind: AlarmsTold}); !errors.Is(err, ErrBadCommand) || len(s.Alarms) == 0 {
		t.Errorf("nothing to note: %+v, %v", s, err)
	}
}
