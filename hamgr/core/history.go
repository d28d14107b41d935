package core

import (
	"cmp"
	"slices"
	"time"
)

// State.Events holds the newest eventsKept events of any kind, and one reboot of a busy host replaces them all. The
// events that an operator looks for afterwards are therefore also copied to State.Failures or State.Moves. There are
// two lists so that planned moves cannot push out a failure.

// historyKinds lists the kinds of events that are kept in the long-term history.
var historyKinds = []Kind{FailOver, GiveBack, MarkLost, Restart, BootSpare, Reset, RestoreState}

// WithHistory sets Command.Keep if the command's event belongs in the long-term history. It never does so while a node
// runs an older release, because that node would ignore the flag and compute a different state.
func (s State) WithHistory(c Command) Command {
	c.Keep = slices.Contains(historyKinds, c.Kind) && s.Supports(FeatureKeptEvents)
	return c
}

// keep copies the event of a command with Command.Keep to the long-term history.
func (s *State) keep(c Command, e Event) {
	if c.Planned {
		s.Moves = appended(s.Moves, e)
	} else {
		s.Failures = appended(s.Failures, e)
	}
}

// History returns all events that the state still contains, oldest first.
func (s State) History() []Event {
	all := slices.Concat(s.Failures, s.Moves, s.Events)
	slices.SortFunc(all, func(a, b Event) int { return cmp.Compare(a.Index, b.Index) })
	return slices.CompactFunc(all, func(a, b Event) bool { return a.Index == b.Index })
}

// HistoryAfter returns the events of History that follow a log index.
func (s State) HistoryAfter(index uint64) []Event {
	if recent, complete := s.EventsAfter(index); complete {
		return recent
	}
	return slices.DeleteFunc(s.History(), func(e Event) bool { return e.Index <= index })
}

// EventsSince returns a time, not events: that of the oldest entry in State.Events. Routine events before it have been
// discarded. The result is zero until State.Events is full.
func (s State) EventsSince() time.Time {
	if len(s.Events) < eventsKept {
		return time.Time{}
	}
	return s.Events[0].Time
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
