package alarm

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// The Raft leader turns the cluster's state into notices: an alarm was raised, an alarm was resolved, or an event has
// happened. It queues each notice for every receiver. A memo is the record of this progress, which the leader stores
// in the cluster's state so that its successor can continue from there.

const (
	// hostUpAfter is how long a failed host must send heartbeats again before its alarm is resolved.
	hostUpAfter = 10 * time.Second
	// maxEventAge limits which past events the cluster's first leader sends, since it has no memo to start from.
	maxEventAge = 30 * time.Second
)

// leader derives alarms from the cluster state while this node is the leader. The callers of due, dispatch,
// hostIsBack and memo must hold the lock. Deliveries need it too, so problems are evaluated without it.
type leader struct {
	senders []*sender
	alive   func(host string) bool

	// These are the optional functions of Alarms.
	network func() ([]core.Unfit, bool)
	waits   func(core.State) map[string]core.Wait

	forecast atomic.Pointer[forecast] // nil until this leader has made one
	found    evaluation               // only for the goroutine that calls follow

	mu         sync.Mutex           // guards the fields below
	since      map[string]time.Time // by alarm ID: when its problem was first seen
	index      uint64               // the Raft index of the last state whose events are queued
	memoIndex  uint64               // the value of index in the last memo
	active     map[string]Notice    // by alarm ID: the alarms that were raised and are not resolved yet
	aliveSince map[string]time.Time // by host: since when a failed host has been sending heartbeats again
	dirty      bool                 // the last memo is out of date
}

// newLeader continues from the previous leader's memo. Alarms that were delivered after that memo are sent again.
func newLeader(s core.State, senders []*sender, alive func(string) bool, log *slog.Logger) *leader {
	m, found := readMemo(s)
	if !found {
		events, _ := s.EventsAfter(0)
		for _, e := range events {
			if time.Since(e.Time) > maxEventAge {
				m.Index = e.Index
			}
		}
	}

	l := &leader{
		senders: senders, alive: alive, index: m.Index, memoIndex: m.Index, dirty: !found,
		active: map[string]Notice{}, aliveSince: map[string]time.Time{},
	}
	for _, n := range m.Lasting {
		n.fault = m.Faults[n.ID]
		l.active[n.ID] = n
	}

	for _, to := range senders {
		to.lasting, to.delivered = l.lasting, l.markDirty
		behind, ok := m.Behind[to.key()]
		if !ok {
			behind, ok = m.Behind[to.sharedKey()]
		}
		if !ok {
			behind = m.Index + 1
		}

		missed, complete := s.EventsAfter(behind - min(behind, 1))
		if !complete {
			log.Warn("a receiver has missed alarms; resending the active ones", "receiver", to.Name())
			for _, n := range m.Lasting {
				n.repeated = true
				to.add(n)
			}
		}
		for _, e := range missed {
			if n, ok := Of(e); ok && e.Index <= m.Index {
				to.add(n)
			}
		}
	}

	l.follow(s)
	return l
}

// follow queues a notice for each new event, and for each alarm that was raised or resolved since the last call.
func (l *leader) follow(s core.State) {
	l.followEvents(s)
	l.evaluate(s)
	l.followProblems(s)
}

// followEvents queues a notice for each new event.
func (l *leader) followEvents(s core.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events, _ := s.EventsAfter(l.index)
	for _, e := range events {
		if n, ok := Of(e); ok {
			l.dispatch(n)
		}
	}
	l.index = max(l.index, s.Index)
}

// followProblems raises and resolves alarms according to the last evaluation, which must be of s.
func (l *leader) followProblems(s core.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.due(s)
	for _, n := range sorted(l.active) {
		if !n.lasts(s, now, l.hostIsBack) {
			n.Stage = Ends
			n.Time, n.Index = time.Now().UTC(), s.Index
			n.Cause, n.event = "", core.Event{}
			l.dispatch(n)
		}
	}

	for _, n := range sorted(now) {
		if old, known := l.active[n.ID]; !known || n.supersedes(old) {
			if n.Time.IsZero() {
				n.Time = time.Now().UTC()
			}
			l.dispatch(n)
		}
	}
}

// dispatch updates the active alarms with a notice, and queues the notice for all receivers. If the alarm has moved to
// another host, receivers that keep their alarms by host first get a resolution for the old host.
func (l *leader) dispatch(n Notice) {
	old, known := l.active[n.ID]
	moved := known && old.Host != n.Host
	switch n.Stage {
	case Begins:
		if known {
			n.Time = old.Time // only the cause has changed
		} else {
			delete(l.aliveSince, n.Host)
		}
		l.active[n.ID] = n
	case Ends:
		delete(l.active, n.ID)
	}
	l.dirty = true
	for _, s := range l.senders {
		if moved && formats[s.Type].perHost {
			old.Stage, old.Time, old.event = Ends, time.Now().UTC(), core.Event{}
			s.add(old)
		}
		s.add(n)
	}
}

// hostIsBack reports whether a failed host has been sending heartbeats for hostUpAfter.
func (l *leader) hostIsBack(host string) bool {
	if !l.alive(host) {
		delete(l.aliveSince, host)
		return false
	}
	l.aliveSince[host] = cmp.Or(l.aliveSince[host], time.Now())
	return time.Since(l.aliveSince[host]) >= hostUpAfter
}

// lasting returns the active alarms, oldest first.
func (l *leader) lasting() []Notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	return sorted(l.active)
}

// setSenders replaces the senders after the receivers have changed.
func (l *leader) setSenders(senders []*sender) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.senders, l.dirty = senders, true
}

// markDirty requests a new memo.
func (l *leader) markDirty() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = true
}

func sorted(alarms map[string]Notice) []Notice {
	return slices.SortedFunc(maps.Values(alarms), func(a, b Notice) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID))
	})
}
