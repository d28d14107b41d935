package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// These tests change the managers of a real Raft cluster while its hosts fail. The seed determines the faults, but not
// their timing. The checks hold for every timing: a step that the cluster cannot take in time is simply left out.

func TestMembershipSchedule(t *testing.T) { runSchedule(t, 1, 12) }

var scheduleHosts = []string{"h1", "h2", "h3", "h4", "h5"}

// stepLimit is how long a step waits for a cluster that may have no majority.
const stepLimit = 700 * time.Millisecond

type schedule struct {
	*lab
	acknowledged []string          // the guests whose protection a leader has confirmed
	leaders      map[uint64]string // by term
	wiped        string            // a host that has lost its disk, until it has received some of the log
}

func runSchedule(t *testing.T, seed uint64, steps int) {
	s := &schedule{leaders: map[uint64]string{}}
	s.lab = newLab(t, func(c *Config) { c.Heartbeat, c.LeaderLease = 200*time.Millisecond, 200*time.Millisecond })
	defer s.logHosts()
	s.start(scheduleHosts...)
	s.register(scheduleHosts...)
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func() string { return scheduleHosts[random.IntN(len(scheduleHosts))] }
	actions := []struct {
		name string
		do   func(ctx context.Context, host string)
	}{
		{"stop or start", s.togglePower}, {"change the vote of", s.toggleVote}, {"change the vote of", s.toggleVote},
		{"interrupt a change for", s.interruptChange}, {"wipe", s.wipeHost}, {"cut off", s.cutOff},
		{"start an election on", s.stand}, {"repair all but", s.repairOthers},
	}

	for i := range steps {
		action, host := actions[random.IntN(len(actions))], pick()
		t.Logf("seed %d, step %d: %s %s", seed, i, action.name, host)
		ctx, cancel := context.WithTimeout(t.Context(), stepLimit)
		action.do(ctx, host)
		cancel()
		if !s.write(fmt.Sprint("g", i)) {
			s.repairOthers(t.Context(), "")
		}
	}

	s.repairOthers(t.Context(), "")
	s.protect("last", "h1", "h2")
	want := s.settled()
	s.checkState("the leader", want)
	for name, c := range s.hosts {
		s.until(name+" has the leader's guests", func() bool {
			return describe(*c.machine.state.Load()) == describe(want)
		})
	}
	t.Logf("%d of %d writes were acknowledged, in %d terms", len(s.acknowledged), steps, len(s.leaders))
}

func (s *schedule) logHosts() {
	for name, c := range s.hosts {
		s.Logf("%s: %v in term %d, %+v", name, c.raft.State(), c.raft.CurrentTerm(), c.LogStatus())
	}
}

func (s *schedule) checkState(who string, state core.State) {
	for _, guest := range s.acknowledged {
		if _, ok := state.Protections[guest]; !ok {
			s.Fatalf("%s lacks %s, which was acknowledged", who, guest)
		}
	}
}

// confirmedLeader checks every host that claims to lead, and returns one that can commit, or nil when ctx ends.
func (s *schedule) confirmedLeader(ctx context.Context) (leader *Cluster) {
	wait.Within(ctx, patience, time.Millisecond, func() bool {
		for name, c := range s.hosts {
			term := c.raft.CurrentTerm()
			state, err := c.LatestState(ctx)
			if err != nil || c.raft.CurrentTerm() != term {
				continue
			}
			if other := s.leaders[term]; other != "" && other != name {
				s.Fatalf("both %s and %s have led term %d", other, name, term)
			}
			s.checkState(name, state)
			s.leaders[term], leader = name, c
		}
		return leader != nil
	})
	return leader
}

func (s *schedule) write(guest string) bool {
	ctx, cancel := context.WithTimeout(s.Context(), stepLimit)
	defer cancel()
	p := &core.Protection{Order: core.Order{Domain: guest, UUID: guest}, Owner: core.Owner{Primary: "h1"}}
	leader := s.confirmedLeader(ctx)
	if leader == nil || leader.Propose(ctx, core.Command{Kind: core.Protect, Protection: p}) != nil {
		return false
	}
	s.acknowledged = append(s.acknowledged, guest)
	return true
}

// rejoining reports whether a wiped host may still count as a manager. Losing another vote could then be permanent.
func (s *schedule) rejoining() bool {
	if c := s.hosts[s.wiped]; c != nil && c.raft.LastIndex() > 0 {
		s.wiped = ""
	}
	return s.wiped != ""
}

// leaderForChange returns the leader if an administrator could change a host's vote now, and otherwise nil.
func (s *schedule) leaderForChange(ctx context.Context, host string) *Cluster {
	for _, c := range s.hosts {
		if c.changing.Load() {
			return nil
		}
	}
	if leader := s.confirmedLeader(ctx); leader != nil && leader.cfg.Node != host && !s.rejoining() {
		return leader
	}
	return nil
}

func (s *schedule) togglePower(_ context.Context, host string) {
	if s.hosts[host] == nil {
		s.start(host)
	} else {
		s.stop(host)
	}
}

func (s *schedule) toggleVote(ctx context.Context, host string) {
	switch leader := s.leaderForChange(ctx, host); {
	case leader == nil:
	case leader.LogStatus().Voters[host] == "":
		s.Log("promotion:", leader.AddManager(ctx, host, "schedule"))
	default:
		s.Log("demotion:", leader.RemoveManager(ctx, host, "schedule"))
	}
}

// interruptChange stops the leader when only the affected host has heard of a change.
func (s *schedule) interruptChange(ctx context.Context, host string) {
	leader, target := s.leaderForChange(ctx, host), s.hosts[host]
	if leader == nil || target == nil {
		return
	}
	for _, c := range s.hosts {
		if c != target {
			block(c.cfg.Endpoint, leader.cfg.Node)
		}
	}
	promote := leader.LogStatus().Voters[host] == ""
	if promote {
		leader.giveVote(leader.machine.state.Load(), host)
	} else {
		leader.takeVote(host)
	}
	wait.Within(ctx, stepLimit, time.Millisecond, func() bool { return target.hasVote() == promote })
	s.stop(leader.cfg.Node)
	target.standForElection()
	s.repairOthers(ctx, leader.cfg.Node)
}

// wipeHost restarts a host without its disk, and keeps the leader's log from reaching it.
func (s *schedule) wipeHost(ctx context.Context, host string) {
	leader := s.leaderForChange(ctx, host)
	if leader == nil || len(leader.LogStatus().Voters) < 3 {
		return
	}
	if s.hosts[host] != nil {
		s.stop(host)
	}
	s.wipe(host)
	s.start(host)
	s.wiped = host
	block(s.hosts[host].cfg.Endpoint, leader.cfg.Node)
	wait.Within(ctx, stepLimit, time.Millisecond, func() bool { return s.hosts[host].waiting() == nil })
}

// cutOff partitions a host from all others, and ends any earlier partition.
func (s *schedule) cutOff(_ context.Context, host string) {
	for name, c := range s.hosts {
		block(c.cfg.Endpoint, slices.DeleteFunc(slices.Clone(scheduleHosts), func(other string) bool {
			return (other == host) == (name == host)
		})...)
	}
}

func (s *schedule) stand(_ context.Context, host string) {
	if c := s.hosts[host]; c != nil && !c.IsLeader() {
		c.standForElection()
	}
}

// repairOthers ends all partitions, and starts all hosts except one. Three or more managers must then elect a leader.
func (s *schedule) repairOthers(_ context.Context, except string) {
	redundant := !s.rejoining()
	for _, name := range scheduleHosts {
		if s.hosts[name] == nil && name != except {
			s.start(name)
		}
		if c := s.hosts[name]; c != nil {
			block(c.cfg.Endpoint)
			redundant = redundant && len(c.LogStatus().Voters) >= 3
		}
	}
	if (redundant || except == "") && s.confirmedLeader(s.Context()) == nil {
		s.Fatal("a majority of the managers is running, but elects no leader")
	}
}
