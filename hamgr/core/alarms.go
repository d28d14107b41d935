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
