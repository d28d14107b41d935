package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// surveyEvery is how often a node without a leader asks the other nodes what they know.
const surveyEvery = time.Second

// outage is what a node can tell its operator while it has no leader. Nothing in it is used for decisions.
type outage struct {
	survey atomic.Pointer[apiv1.Stale] // nil while there is a leader, and until the first survey has finished

	mu       sync.Mutex // guards the fields below
	replayed core.State
	upTo     uint64 // the last log entry in replayed
}

// LogStatus reports how far this node has followed the log, and the membership that its log ends with.
func (c *Cluster) LogStatus() apiv1.LogStatus {
	leader, _ := c.Leader()
	last := lastEntry(c.raft)
	return apiv1.LogStatus{
		Last: last.Index, LastTerm: last.Term, Applied: c.raft.AppliedIndex(), Managers: c.cfg.Managers,
		Voters: voters(c.raft.GetConfiguration().Configuration()), Leader: leader, Unwritable: c.LogFault() != nil,
	}
}

// LastKnown returns State, unless this node has started and found no leader. Then it returns the state at the end of
// the local log, which may be outdated or contain entries that were never committed. It is for diagnosis only.
func (c *Cluster) LastKnown() core.State {
	if leader, _ := c.Leader(); leader != "" || c.State().Index > 0 {
		return c.State()
	}
	applied := c.machine.state.Load()
	o := &c.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	last := c.raft.LastIndex()
	if last == o.upTo {
		return o.replayed
	}
	m := newMachine(func(uint64, core.Event) {})
	m.publish(applied)
	for i := applied.Index + 1; i <= last; i++ {
		// Entries between the last command and a snapshot may have been compacted. They do not change the state.
		if err := m.replay(c.store.logs, i); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return *m.state.Load()
		}
	}
	o.replayed, o.upTo = *m.state.Load(), last
	return o.replayed
}

// Stale says why this node has no current state. It returns nil if the node follows a leader and has caught up.
func (c *Cluster) Stale() *apiv1.Stale {
	leader, _ := c.Leader()
	if leader != "" && c.State().Index > 0 {
		return nil
	}
	if leader != "" {
		return &apiv1.Stale{Reason: c.cfg.Node + " is starting and has not caught up with the cluster yet"}
	}
	stale := apiv1.Stale{Reason: "no leader: more than half of the managers must be running and reach each other"}
	if surveyed := c.outage.survey.Load(); surveyed != nil {
		stale = *surveyed
	}
	if events := c.LastKnown().Events; len(events) > 0 {
		stale.LastChange = events[len(events)-1].Time
	}
	return &stale
}

// QuorumLost says why this node has no leader. It returns "" while it has one.
func (c *Cluster) QuorumLost() string {
	stale := c.Stale()
	if leader, _ := c.Leader(); leader != "" || stale == nil {
		return ""
	}
	return stale.Reason
}

// watchOutage surveys the other nodes for as long as there is no leader. The local log is not enough: votes may have
// moved to other hosts while this one was off.
func (c *Cluster) watchOutage() {
	var learned map[string]string // managers that this node's log may not contain
	for wait.Sleep(c.ctx, surveyEvery) == nil {
		if leader, _ := c.Leader(); leader != "" || c.cfg.Peer == nil {
			c.outage.survey.Store(nil)
			continue
		}
		addrs := c.Known()
		maps.Copy(addrs, learned)
		delete(addrs, c.cfg.Node)
		replies := c.askAll(addrs)
		replies[c.cfg.Node] = reply{LogStatus: c.LogStatus()}
		learned = newestVoters(c.cfg.Node, replies)
		c.outage.survey.Store(diagnose(c.cfg.Node, learned, replies))
		if blocksElection(c.cfg.Node, replies) {
			c.startElection()
		}
	}
}

// newestVoters returns the voters of the most up-to-date log. Older releases do not report theirs.
func newestVoters(self string, replies map[string]reply) map[string]string {
	newest := replies[self]
	for _, r := range replies {
		if r.err == nil && len(r.Voters) > 0 && endOf(newest.LogStatus).before(endOf(r.LogStatus)) {
			newest = r
		}
	}
	if len(newest.Voters) == 0 { // no log yet
		return newest.Managers
	}
	return newest.Voters
}

// diagnose explains from the replies of a survey why self has no leader.
func diagnose(self string, managers map[string]string, replies map[string]reply) *apiv1.Stale {
	s := &apiv1.Stale{Managers: slices.Sorted(maps.Keys(managers))}
	var refusing, unwritable []string
	for _, name := range s.Managers {
		switch r, asked := replies[name]; {
		case r.refused:
			refusing = append(refusing, name)
		case !asked || r.err != nil:
			s.Down = append(s.Down, name)
		case r.Unwritable:
			unwritable = append(unwritable, name)
		}
	}

	if len(refusing) > 0 {
		s.Reason = fmt.Sprintf("%s is refused by %s; it may have been removed from the cluster, "+
			"see hamgr node list there", self, strings.Join(refusing, " and "))
		return s
	}

	for _, name := range slices.Sorted(maps.Keys(replies)) {
		if r := replies[name]; r.err == nil && r.Leader != "" && r.Leader != self {
			s.Reason = fmt.Sprintf("%s has no contact with the leader, %s; check the network between them",
				self, r.Leader)
			return s
		}
	}

	majority, list := core.Majority(len(s.Managers)), strings.Join(s.Managers, ", ")
	s.Needed = max(0, majority-(len(s.Managers)-len(s.Down)))
	if s.Needed == 0 && len(s.Managers)-len(s.Down)-len(unwritable) < majority {
		s.Reason = fmt.Sprintf("no leader: %d of the managers (%s) must be able to store the Raft log; "+
			"repair the disk with hamgr's state on %s", majority, list, strings.Join(unwritable, " and "))
		return s
	}

	if s.Needed == 0 {
		s.Reason = fmt.Sprintf("no leader: a majority of the managers (%s) is running but has not elected one yet; "+
			"if this lasts, see journalctl -u hamgr on them", list)
		return s
	}

	s.Reason = fmt.Sprintf("no leader: %d of the managers (%s) must be running and reachable; %s",
		majority, list, s.StartAdvice())
	return s
}
