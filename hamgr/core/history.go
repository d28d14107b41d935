package core

import (
	"cmp"
	"slices"
	"time"
)

// State.Events holds the newest eventsKept events of any kind, and one reboot of a busy host replaces them all. The
// events that an operator looks for afterwards are therefore also copied to State.Failures or State.Moves. There are
// two lists so that planned moves cannot push out a failure.
//
// In a large cluster, one host's failure causes more events than State.Events holds, so those that leave it move on to
// State.Earlier. That list consists of short blocks, because Apply must copy whatever it appends to. No decision reads
// it, so its size does not slow the leader down.

const (
	eventsPerGuest = 8    // a failover and a new replica take about seven
	maxEvents      = 4096 // of State.Events and State.Earlier together, apart from one block
	eventsPerBlock = 32
)

// historyKinds lists the kinds of events that are kept in the long-term history.
var historyKinds = []Kind{FailOver, GiveBack, MarkLost, Restart, BootSpare, Reset, RestoreState, MovedOff}

// WithHistory sets Command.Keep if the command's event belongs in the long-term history, and Command.KeepEarlier in a
// large cluster.
func (s State) WithHistory(c Command) Command {
	c.Keep = slices.Contains(historyKinds, c.Kind)
	c.KeepEarlier = max(0, min(eventsPerGuest*len(s.Protections), maxEvents)-eventsKept)
	return c
}

// earlierAfter returns State.Earlier as it is once c has added an event. A command without Command.KeepEarlier empties
// it, so that it never has a gap.
func (s State) earlierAfter(c Command) [][]Event {
	if c.KeepEarlier <= 0 || len(s.Events) < eventsKept {
		return nil
	}
	blocks, last := s.Earlier, []Event(nil)
	if n := len(blocks); n > 0 && len(blocks[n-1]) < eventsPerBlock {
		blocks, last = blocks[:n-1], blocks[n-1]
	}
	full := min(len(blocks), (c.KeepEarlier+eventsPerBlock-1)/eventsPerBlock)
	return slices.Concat(blocks[len(blocks)-full:], [][]Event{slices.Concat(last, s.Events[:1])})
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
	recent := slices.Concat(slices.Concat(s.Earlier...), s.Events)
	older := slices.DeleteFunc(slices.Concat(s.Failures, s.Moves), func(e Event) bool {
		return len(recent) > 0 && e.Index >= recent[0].Index
	})
	slices.SortFunc(older, func(a, b Event) int { return cmp.Compare(a.Index, b.Index) })
	return append(older, recent...)
}

// HistoryAfter returns the events of History that follow a log index.
func (s State) HistoryAfter(index uint64) []Event {
	if recent, complete := s.EventsAfter(index); complete {
		return recent
	}
	return slices.DeleteFunc(s.History(), func(e Event) bool { return e.Index <= index })
}

// EventsSince returns a time, not events: that of the oldest entry in State.Earlier or State.Events. The state has no
// routine events from before it. The result is zero until State.Events is full.
func (s State) EventsSince() time.Time {
	switch {
	case len(s.Earlier) > 0:
		return s.Earlier[0][0].Time
	case len(s.Events) < eventsKept:
		return time.Time{}
	}
	return s.Events[0].Time
}

// EventsAfter returns the entries of State.Earlier and State.Events that follow a log index. all is false if some that
// follow it may already have been discarded.
func (s State) EventsAfter(index uint64) (list []Event, all bool) {
	list = s.Events
	if len(s.Earlier) > 0 && list[0].Index > index {
		list = slices.Concat(slices.Concat(s.Earlier...), list)
	}
	for i, e := range list {
		if e.Index > index {
			return list[i:], i > 0 || len(list) < eventsKept
		}
	}
	return nil, true
}
