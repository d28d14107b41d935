package alarm

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// neededAfter delays the alarms about quorum and capacity, because another host may only be restarting.
	neededAfter = 30 * time.Second
	// awayAfter is how long a host without protected guests must be unreachable before an alarm is raised.
	awayAfter = 2 * time.Minute
	// rebootedAfter replaces awayAfter for a host that was shut down cleanly, as it is for a reboot.
	rebootedAfter = 15 * time.Minute
	// waitingAfter is how long a guest may be down and wait for another guest before an alarm is raised.
	waitingAfter = 10 * time.Second
	// stuckAfter is how long a seed may fail, and a guest that was started may lack a backup host.
	stuckAfter = time.Minute
	// evaluationLasts is how long the problems of an unchanged cluster are reused. A few depend on the time alone, such
	// as an overdue backup.
	evaluationLasts = 10 * time.Second
)

// evaluation is the result of looking for problems in one state.
type evaluation struct {
	time    time.Time
	index   uint64
	failing int               // the number of hosts that monitors report, which falls as reports expire
	facts   problem.Facts     // without the time
	unknown []string          // the alarm types for which this leader has no observations yet
	notices map[string]Notice // by ID
}

// evaluate updates l.found, unless the state and the observations are the same as before.
func (l *leader) evaluate(s core.State) {
	facts, unknown := l.observe(s)
	last, failing := &l.found, 0
	for name := range s.Nodes {
		if _, reported := s.Failing(name, time.Now()); reported {
			failing++
		}
	}
	last.unknown = unknown
	unchanged := s.Index == last.index && failing == last.failing && reflect.DeepEqual(facts, last.facts)
	if unchanged && time.Since(last.time) < evaluationLasts {
		return
	}
	last.time, last.index, last.failing, last.facts = time.Now(), s.Index, failing, facts
	facts.Now = last.time
	last.notices = notices(s, facts)
}

// observe returns this leader's observations, and the alarm types for which it has none yet.
func (l *leader) observe(s core.State) (f problem.Facts, unknown []string) {
	f = problem.Facts{Down: map[string]string{}, Guests: map[string]problem.GuestFacts{}}
	for name, n := range s.Nodes {
		if !n.Witness && !l.alive(name) { // the state records a silent witness
			f.Down[name] = "unreachable"
		}
	}

	if last := l.forecast.Load(); last == nil {
		unknown = append(unknown, Needed, Room)
	} else {
		f.Limits, f.Shortages = last.limits, last.shortages
	}
	checked := false
	if l.network != nil {
		f.Network, checked = l.network()
	}
	if !checked {
		unknown = append(unknown, Network)
	}
	if l.waits == nil {
		return f, append(unknown, Waiting)
	}
	for name, w := range l.waits(s) {
		// A guest that waits for its host is covered by that host's alarm, which a drained host does not have.
		if w.For != "" || !w.Brief() && problem.MayBeDown(s.Nodes[s.Protections[name].Primary]) {
			f.Guests[name] = problem.GuestFacts{Waiting: w.Why}
		}
	}
	return f, unknown
}

// due returns the alarms that should be active now, by ID. It keeps the active alarms that this leader cannot evaluate
// yet. The caller must hold the lock.
func (l *leader) due(s core.State) map[string]Notice {
	now, all, unknown := time.Now(), l.found.notices, l.found.unknown
	due, since := map[string]Notice{}, map[string]time.Time{}
	witnessDown := false
	for _, n := range all {
		witnessDown = witnessDown || n.Type == Witness
	}

	for id, n := range l.active {
		if slices.Contains(unknown, n.Type) {
			due[id] = n
		}
	}
	for id, n := range all {
		_, failedOver := l.active[Notice{Type: HostDown, Host: n.Host}.identified().ID]
		if n.Type == Away && failedOver || n.Type == Needed && witnessDown { // the other alarm implies this one
			continue
		}
		since[id] = cmp.Or(l.since[id], now)
		if _, active := l.active[id]; active || now.Sub(since[id]) >= delay(n, s) {
			due[id] = n
		}
	}

	l.since = since
	return due
}

// delay returns how long a problem must last before its alarm is raised.
func delay(n Notice, s core.State) time.Duration {
	switch {
	case n.Type == Needed, n.Type == Room:
		return neededAfter
	case n.Type == Seed:
		return stuckAfter
	case n.Type == Waiting:
		return waitingAfter
	case n.Type == Away && s.Nodes[n.Host].Leaving:
		return rebootedAfter
	case n.Type == Away, n.Type == SingleCopy:
		return awayAfter
	}
	return 0
}
