package core

import "fmt"

// noteAlarms stores which alarms have been delivered, for the next leader. It records no event, and no decision depends
// on it.
func noteAlarms(s *State, c Command) (Event, bool, error) {
	if len(c.Alarms) == 0 {
		return Event{}, false, fmt.Errorf("%w: %s lacks the alarms", ErrBadCommand, c.Kind)
	}
	s.Alarms = c.Alarms
	return Event{}, false, nil
}

// EventsAfter returns the entries of State.Events that follow a log index. all is false if some that follow it may
// already have been discarded.
func (s State) EventsAfter(index uint64) (list []Event, all bool) {
	for i, e := range s.Events {
		if e.Index > index {
			return s.Events[i:], i > 0 || len(s.Events) < eventsKept
		}
	}
	return nil, true
}
