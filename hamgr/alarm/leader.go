package alarm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/problem"
)

// The Raft leader turns the cluster's state into notices: an alarm was raised, an alarm was resolved, or an event has
// happened. It queues each notice for every receiver. A memo is the record of this progress, which the leader stores
// in the cluster's state so that its successor can continue from there.

const (
	// hostUpAfter is how long a failed host must send heartbeats again before its alarm is resolved.
	hostUpAfter = 10 * time.Second
	// maxEventAge limits which past events the cluster's first leader sends, since it has no memo to start from.
	maxEventAge = 30 * time.Second
	// maxEventsPerMemo forces a new memo after that many events, because the state keeps only a few hundred.
	maxEventsPerMemo = 100
)

// leader derives alarms from the cluster state while this node is the leader. The methods due, tell,
// hostIsBack and memo, require the lock.
type leader struct {
	senders []*sender
	alive   func(host string) bool

	// These are the optional functions of Alarms.
	network   func() ([]core.Unfit, bool)
	limits    func(core.State) []core.Limit
	shortages func(core.State) []core.Shortage
	waits     func(core.State) map[string]core.Wait

	mu         sync.Mutex           // guards the fields below
	since      map[string]time.Time // by alarm ID: when its problem was first seen
	index      uint64               // the Raft index of the last state that follow has processed
	memoIndex  uint64               // the value of index in the last memo
	active     map[string]Notice    // by alarm ID: the alarms that were raised and are not resolved yet
	aliveSince map[string]time.Time // by host: since when a failed host has been sending heartbeats again
	dirty      bool                 // the last memo is out of date
}

// newLeader continues from the previous leader's memo. Alarms that were delivered after that memo are sent again.
func newLeader(
	s core.State, senders []*sender, alive func(string) bool, limits func(core.State) []core.Limit, log *slog.Logger,
) *leader {
	m, found := readMemo(s)
	if !found {
		for _, e := range s.Events {
			if time.Since(e.Time) > maxEventAge {
				m.Index = e.Index
			}
		}
	}
	l := &leader{
		senders: senders, alive: alive, limits: limits, index: m.Index, memoIndex: m.Index, dirty: !found,
		active: map[string]Notice{}, aliveSince: map[string]time.Time{},
	}
	for _, n := range m.Lasting {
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
	l.mu.Lock()
	defer l.mu.Unlock()
	events, _ := s.EventsAfter(l.index)
	for _, e := range events {
		if n, ok := Of(e); ok {
			l.tell(n)
		}
	}
	l.index = max(l.index, s.Index)
	now := l.due(s)
	for _, n := range sorted(l.active) {
		if !n.lasts(s, now, l.hostIsBack) {
			n.Stage, n.Time, n.Cause, n.Index, n.event = Ends, time.Now().UTC(), "", s.Index, core.Event{}
			l.tell(n)
		}
	}
	for _, n := range sorted(now) {
		if old, known := l.active[n.ID]; !known || n.supersedes(old) {
			if n.Time.IsZero() {
				n.Time = time.Now().UTC()
			}
			l.tell(n)
		}
	}
}

// NetworkFaults returns the network faults of the active alarms in the last memo.
func NetworkFaults(s core.State) (faults []core.Unfit) {
	m, _ := readMemo(s)
	for _, n := range m.Lasting {
		if n.Type == Network {
			faults = append(faults, core.Unfit{Node: n.Host, Why: n.Cause})
		}
	}
	return faults
}

// tell updates the active alarms with a notice, and queues the notice for all receivers. If the alarm has moved to
// another host, receivers that keep their alarms by host first get a resolution for the old host.
func (l *leader) tell(n Notice) {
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

// nextMemo returns a new memo if the last one is out of date.
func (l *leader) nextMemo(s core.State) (m memo, needed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if events, _ := s.EventsAfter(l.memoIndex); !l.dirty && len(events) < maxEventsPerMemo {
		return m, false
	}
	l.dirty, l.memoIndex = false, l.index
	return l.memo(s), true
}

func sorted(alarms map[string]Notice) []Notice {
	return slices.SortedFunc(maps.Values(alarms), func(a, b Notice) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID))
	})
}

// memo is the delivery progress that a leader stores in core.State.Alarms for its successor.
type memo struct {
	// Index is the Raft index up to which all alarms were delivered, except to the receivers in Behind.
	Index uint64 `json:"index"`
	// Behind contains, by receiver key, the index of the first alarm that the receiver has not accepted.
	Behind map[string]uint64 `json:"behind,omitempty"`
	// Lasting contains the active alarms.
	Lasting []Notice `json:"lasting,omitempty"`
}

func readMemo(s core.State) (m memo, ok bool) {
	return m, len(s.Alarms) > 0 && json.Unmarshal([]byte(s.Alarms), &m) == nil
}

// key identifies a receiver without revealing its URL, which may contain a secret. The password is not hashed, because
// it could be recovered by brute force.
func (s destination) key() string {
	at := s.URL
	if u, err := url.Parse(at); err == nil && u.User != nil {
		u.User = nil
		at = u.String()
	}
	sum := sha256.Sum256([]byte(s.Type + " " + at + s.To))
	return hex.EncodeToString(sum[:8])
}

// sharedKey is the single key that older releases use for all recipients of a mail receiver.
func (s destination) sharedKey() string {
	s.To = s.allRecipients
	return s.key()
}

// memo returns the current delivery progress.
func (l *leader) memo(s core.State) memo {
	m := memo{Index: l.index, Behind: map[string]uint64{}}
	lasting := maps.Clone(l.active)
	for _, to := range l.senders {
		for i, n := range to.queue.waiting() {
			if i == 0 {
				m.Behind[to.key()] = n.Index
			}
			later, _ := s.EventsAfter(n.Index)
			// The next leader replays recent events. It detects any other undelivered change by comparing the state
			// with Lasting, so such a change is undone here.
			switch {
			case n.event.Kind != "" && len(later) < maxEventsPerMemo:
			case n.event.Kind == "" && n.Stage == Begins:
				delete(lasting, n.ID)
			case n.Stage == Ends:
				n.Stage = Begins
				lasting[n.ID] = n
			}
		}
	}
	m.Lasting = sorted(lasting)
	return m
}

// The rest of this file renders the cluster's problems as alarms. It decides when people are notified, but not what is
// wrong.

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
)

// typeOf has the alarm type for each kind of problem that the leader raises an alarm for. The lack of a leader is
// reported by quorum.go, and the loss of a scale group's member by its event.
var typeOf = map[problem.Kind]string{
	problem.HostDown: Away, problem.WitnessDown: Witness, problem.HostReported: Reported, problem.HostProblem: Problem,
	problem.AtRisk: Needed, problem.NoCapacity: Room, problem.Network: Network,
	problem.Lost: Lost, problem.Waiting: Waiting, problem.Solo: Solo, problem.Syncing: Solo, problem.Recovering: Solo,
	problem.Diverged: Diverged, problem.Duplicate: Copy, problem.OlderDisks: OlderDisks, problem.Degraded: Degraded,
	problem.ProbeFailed: Service, problem.Rehearsal: Rehearsal, problem.Mismatch: Mismatch, problem.Backup: Backup,
	problem.Together: Together, problem.StaleShare: StaleShare, problem.SeedFailed: Seed, problem.StartFailed: StartFailed,
	problem.Storage: Storage, problem.StateDisk: StateDisk, problem.GuestNetwork: GuestNetwork,
}

// notices returns the alarms for the cluster's problems, by ID.
func notices(s core.State, f problem.Facts) map[string]Notice {
	out := map[string]Notice{}
	for _, p := range problem.OfCluster(s, f) {
		guest := s.Protections[p.Guest]
		n := Notice{
			Type: typeOf[p.Kind], Stage: Begins, Host: p.Host, Guest: p.Guest, Cause: p.Cause, Index: s.Index,
			Generation: cmp.Or(guest.Generation, s.Ended[p.Guest].Generation), Target: p.Device,
		}
		stuck := guest.WasOff && (guest.Refusals > 0 || guest.Phase == core.Solo && f.Now.Sub(guest.Since) > stuckAfter)
		if n.Type == "" || n.Type == Solo && !guest.OutputFenced && !stuck { // it has had no replica since its start
			continue
		}
		switch n.Type {
		case Lost, Solo:
			n.Time = guest.Since
			if p.Kind == problem.Syncing {
				n.Cause = cmp.Or(p.Cause, guest.Backup+" is getting its new replica")
			}
		case Copy:
			n.Target = guest.Primary
		case Waiting: // the alarm stays the same wherever the guest starts
			n.Host = ""
		case Away:
			n.Cause = "the host is unreachable"
		case Reported:
			report, _ := s.Failing(p.Host, f.Now)
			n.Time = report.Taken
		}
		n = n.identified()
		if other, more := out[n.ID]; more {
			n.Cause = other.Cause + "; " + n.Cause
		}
		out[n.ID] = n
	}
	return out
}

// observe returns this leader's observations, and the alarm types for which it has none yet.
func (l *leader) observe(s core.State) (f problem.Facts, unknown []string) {
	f = problem.Facts{Now: time.Now(), Down: map[string]string{}, Guests: map[string]problem.GuestFacts{}}
	for name, n := range s.Nodes {
		if !n.Witness && !l.alive(name) { // the state records a silent witness
			f.Down[name] = "unreachable"
		}
	}
	if l.limits != nil {
		f.Limits = l.limits(s)
	}
	checked := false
	if l.network != nil {
		f.Network, checked = l.network()
	}
	if !checked {
		unknown = append(unknown, Network)
	}
	if l.shortages == nil {
		unknown = append(unknown, Room)
	} else {
		f.Shortages = l.shortages(s)
	}
	if l.waits == nil {
		return f, append(unknown, Waiting)
	}
	for name, w := range l.waits(s) {
		if w.For != "" { // a guest that waits for a host is covered by that host's alarm
			f.Guests[name] = problem.GuestFacts{Waiting: w.Why}
		}
	}
	return f, unknown
}

// due returns the alarms that should be active now, by ID. It keeps the active alarms that this leader cannot evaluate
// yet. The caller must hold the lock.
func (l *leader) due(s core.State) map[string]Notice {
	facts, unknown := l.observe(s)
	all, due, since := notices(s, facts), map[string]Notice{}, map[string]time.Time{}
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
		since[id] = cmp.Or(l.since[id], facts.Now)
		if _, active := l.active[id]; active || facts.Now.Sub(since[id]) >= delay(n, s) {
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
	case n.Type == Away:
		return awayAfter
	}
	return 0
}
