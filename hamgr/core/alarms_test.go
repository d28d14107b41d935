package core

import (
	"errors"
	"testing"
)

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
