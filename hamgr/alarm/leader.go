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
)

const (
	// backAfter is for how long a host that was dead has to be heard until that is over.
	backAfter = 10 * time.Second
	// neededAfter is for how long protected guests must depend on a host until people are told: another one may only have been restarted.
	neededAfter = 30 * time.Second
	// awayAfter is for how long a host must be silent, which had no guest to fail over; and one that was shut down, as for a reboot.
	awayAfter, rebootedAfter = 2 * time.Minute, 15 * time.Minute
	// waitingAfter is how long a guest may be down and wait for another guest before an alarm is raised.
	waitingAfter = 10 * time.Second
	// freshFor is how old an event may be that is told by the first leader of all, who has no memo.
	freshFor = 30 * time.Second
	// eventsUnnoted is after how many events there is a new memo, whatever they were: the state keeps only some hundred.
	eventsUnnoted = 100
)

// leader makes alarms of what the cluster agrees on, while this node leads.
type leader struct {
	senders   []*sender
	alive     func(host string) bool
	network   func() ([]core.Unfit, bool)           // see Alarms
	limits    func(core.State) []core.Limit         // nil: not known
	shortages func(core.State) []core.Shortage      // likewise
	waits     func(core.State) map[string]core.Wait // likewise

	mu        sync.Mutex           // guards what follows
	since     map[string]time.Time // when it began, of alarms that have to last for a while; by their identity
	index     uint64               // of the state that was looked at last
	noted     uint64               // and of that of the last memo
	told      map[string]Notice
	backSince map[string]time.Time
	news      bool // since the last memo
}

// newLeader goes on where the last one has stopped. What it may have told since its memo is told again.
func newLeader(s core.State, senders []*sender, alive func(string) bool, limits func(core.State) []core.Limit, log *slog.Logger) *leader {
	l := &leader{senders: senders, alive: alive, limits: limits, told: map[string]Notice{}, backSince: map[string]time.Time{}}
	m, ok := readMemo(s)
	if l.news = !ok; l.news {
		for _, e := range s.Events {
			if time.Since(e.Time) > freshFor {
				m.Index = e.Index
			}
		}
	}
	l.index, l.noted = m.Index, m.Index
	for _, n := range m.Lasting {
		l.told[n.ID] = n
	}
	for _, to := range senders {
		to.lasting, to.delivered = l.lasting, l.delivered
		behind, ok := m.Behind[to.key()]
		if !ok {
			behind, ok = m.Behind[to.sharedKey()]
		}
		if !ok {
			behind = m.Index + 1
		}
		missed, all := s.EventsAfter(behind - min(behind, 1))
		if !all {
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

// follow tells what has changed since the last state.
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
	now := found(s)
	l.addNetwork(now)
	since := map[string]time.Time{}
	l.addNeeded(now, since, s)
	l.addRoom(now, since, s)
	l.addAway(now, since, s)
	l.addWaiting(now, since, s)
	l.since = since
	for _, n := range sorted(l.told) {
		if !n.lasts(s, now, l.back) {
			n.Stage, n.Time, n.Cause, n.Index, n.event = Ends, time.Now().UTC(), "", s.Index, core.Event{}
			l.tell(n)
		}
	}
	for _, n := range sorted(now) {
		if old, known := l.told[n.ID]; !known || n.Type == Network && n.Cause != old.Cause {
			if n.Time.IsZero() {
				n.Time = time.Now().UTC()
			}
			l.tell(n)
		}
	}
}

// addNetwork adds one alarm for each node at which something is wrong with the network. Until this leader has looked, that is what the last one has told.
// The lock is held.
func (l *leader) addNetwork(now map[string]Notice) {
	faults, known := []core.Unfit(nil), false
	if l.network != nil {
		faults, known = l.network()
	}
	if !known {
		for id, n := range l.told {
			if n.Type == Network {
				now[id] = n
			}
		}
	}
	for _, f := range faults {
		n := Notice{Type: Network, Stage: Begins, Host: f.Node, Cause: f.Why}.identified()
		if other, more := now[n.ID]; more {
			n.Cause = other.Cause + "; " + n.Cause
		}
		now[n.ID] = n
	}
}

// NetworkFaults are those of the alarms that last, as the leader has noted them in the state.
func NetworkFaults(s core.State) (faults []core.Unfit) {
	m, _ := readMemo(s)
	for _, n := range m.Lasting {
		if n.Type == Network {
			faults = append(faults, core.Unfit{Node: n.Host, Why: n.Cause})
		}
	}
	return faults
}

// addNeeded adds hosts whose failure protected guests would not survive. That a witness is silent says the same. The lock is held.
func (l *leader) addNeeded(now map[string]Notice, since map[string]time.Time, s core.State) {
	if l.limits == nil || slices.ContainsFunc(slices.Collect(maps.Values(now)), func(n Notice) bool { return n.Type == Witness }) {
		return
	}
	for _, limit := range l.limits(s) {
		if len(limit.Guests) == 0 {
			continue
		}
		for _, host := range limit.Nodes {
			l.addAfter(neededAfter, now, since, Notice{Type: Needed, Host: host, Cause: limit.String(), Index: s.Index})
		}
	}
}

// addRoom adds hosts after whose failure guests would find no place. Until this leader looks, that is what the last one has told. The lock is held.
func (l *leader) addRoom(now map[string]Notice, since map[string]time.Time, s core.State) {
	if l.shortages == nil {
		for id, n := range l.told {
			if n.Type == Room {
				now[id] = n
			}
		}
		return
	}
	for _, short := range l.shortages(s) {
		l.addAfter(neededAfter, now, since, Notice{Type: Room, Host: short.Node, Cause: short.String(), Index: s.Index})
	}
}

// addWaiting adds the guests that are down and wait for another guest. Until this leader can tell, the alarms of the
// previous leader stay. The lock is held.
func (l *leader) addWaiting(now map[string]Notice, since map[string]time.Time, s core.State) {
	if l.waits == nil {
		for id, n := range l.told {
			if n.Type == Waiting {
				now[id] = n
			}
		}
		return
	}
	for name, w := range l.waits(s) {
		if w.For != "" {
			l.addAfter(waitingAfter, now, since, Notice{Type: Waiting, Guest: name, Cause: w.Why, Index: s.Index})
		}
	}
}

// addAway adds hosts that do not answer, though no failover has reported them. The lock is held.
func (l *leader) addAway(now map[string]Notice, since map[string]time.Time, s core.State) {
	for name, n := range s.Nodes {
		_, down := l.told[Notice{Type: HostDown, Host: name}.identified().ID]
		if n.Witness || n.Drained || down || l.alive(name) {
			continue
		}
		after := awayAfter
		if n.Leaving {
			after = rebootedAfter
		}
		l.addAfter(after, now, since, Notice{Type: Away, Host: name, Cause: "the host is unreachable", Index: s.Index})
	}
}

// addAfter adds an alarm that has lasted for so long. since has what the next call needs. The lock is held.
func (l *leader) addAfter(long time.Duration, now map[string]Notice, since map[string]time.Time, n Notice) {
	n.Stage = Begins
	n = n.identified()
	if since[n.ID] = l.since[n.ID]; since[n.ID].IsZero() {
		since[n.ID] = time.Now()
	}
	if _, known := l.told[n.ID]; known || time.Since(since[n.ID]) >= long {
		now[n.ID] = n
	}
}

// tell queues a notice for all. The lock is held.
func (l *leader) tell(n Notice) {
	old, known := l.told[n.ID]
	moved := known && old.Host != n.Host
	switch n.Stage {
	case Begins:
		if known {
			n.Time = old.Time // it has only another cause
		} else {
			delete(l.backSince, n.Host)
		}
		l.told[n.ID] = n
	case Ends:
		delete(l.told, n.ID)
	}
	l.news = true
	for _, s := range l.senders {
		if moved && formats[s.Type].perHost {
			old.Stage, old.Time, old.event = Ends, time.Now().UTC(), core.Event{}
			s.add(old)
		}
		s.add(n)
	}
}

// back says that a host which was dead has been heard for a while. The lock is held.
func (l *leader) back(host string) bool {
	if !l.alive(host) {
		delete(l.backSince, host)
		return false
	}
	if l.backSince[host].IsZero() {
		l.backSince[host] = time.Now()
	}
	return time.Since(l.backSince[host]) >= backAfter
}

// lasting is what has begun and not ended, the oldest first.
func (l *leader) lasting() []Notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	return sorted(l.told)
}

// delivered has a new memo written.
func (l *leader) delivered() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news = true
}

// toNote is the next memo, if it says something new.
func (l *leader) toNote(s core.State) (m memo, needed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if events, _ := s.EventsAfter(l.noted); !l.news && len(events) < eventsUnnoted {
		return m, false
	}
	l.news, l.noted = false, l.index
	return l.memo(s), true
}

func sorted(alarms map[string]Notice) []Notice {
	return slices.SortedFunc(maps.Values(alarms), func(a, b Notice) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) })
}

// memo is what a leader leaves to the next one, in core.State.Alarms.
type memo struct {
	Index   uint64            `json:"index"`            // all that was to be told up to there was told, but for Behind
	Behind  map[string]uint64 `json:"behind,omitempty"` // by receiver: the index of the first alarm that it has not taken
	Lasting []Notice          `json:"lasting,omitempty"`
}

func readMemo(s core.State) (m memo, ok bool) {
	return m, len(s.Alarms) > 0 && json.Unmarshal([]byte(s.Alarms), &m) == nil
}

// key names a receiver without telling its URL, which may have a secret. A password is short enough to be guessed from the sum.
func (s sources) key() string {
	at := s.URL
	if u, err := url.Parse(at); err == nil && u.User != nil {
		u.User = nil
		at = u.String()
	}
	sum := sha256.Sum256([]byte(s.Type + " " + at + s.To))
	return hex.EncodeToString(sum[:8])
}

// sharedKey is the key under which older releases note all recipients of a mail receiver together.
func (s sources) sharedKey() string {
	s.To = s.allTo
	return s.key()
}

// memo is taken with the leader's lock held.
func (l *leader) memo(s core.State) memo {
	m := memo{Index: l.index, Behind: map[string]uint64{}}
	lasting := maps.Clone(l.told)
	for _, to := range l.senders {
		for i, n := range to.queue.waiting() {
			if i == 0 {
				m.Behind[to.key()] = n.Index
			}
			later, _ := s.EventsAfter(n.Index)
			switch { // the next leader finds what has no event, or an old one, by comparing with what lasted
			case n.event.Kind != "" && len(later) < eventsUnnoted:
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
