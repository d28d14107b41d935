package alarm

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// Cluster is the part of cluster.Cluster that Alarms uses.
type Cluster interface {
	IsLeader() bool
	State() core.State
	LatestState(ctx context.Context) (core.State, error)
	Watch() (changed <-chan struct{}, stop func())
	Propose(ctx context.Context, c core.Command) error
}

const (
	// pollInterval is how often the leader checks for changes that have no event, such as the recovery of a host.
	pollInterval = time.Second
	// memoInterval is the minimum time between two memos. A memo records the delivery progress for the next leader, and
	// each one is an entry in the Raft log.
	memoInterval   = 10 * time.Second
	clusterTimeout = 2 * time.Second
	// restFactor is how many times longer than an evaluation the pause after it is. A large cluster changes hundreds of
	// times after a host's failure, and the failovers need the CPU more.
	restFactor = 9
	// maxRest limits the pause after looking for problems. It is short enough for them to join the summary of the events.
	maxRest = gatherFor / 2
)

// Alarms notifies the receivers in one node's configuration while that node is the leader, and when it has lost
// quorum. Each receiver has its own queue and goroutine, so none waits for another.
type Alarms struct {
	config  config.Config
	log     *slog.Logger
	cluster Cluster
	alive   func(host string) bool

	// The functions below are optional, and must be set before Run.

	// Limits returns the host failures that protected guests would not survive (core.Limits).
	Limits func(core.State) []core.Limit
	// Network returns the network faults between the nodes. known is false until this leader has checked the network.
	Network func() (faults []core.Unfit, known bool)
	// Shortages returns the host failures after which guests would find no backup host (core.Shortages).
	Shortages func(core.State) []core.Shortage
	// Waits returns the guests that are down and waiting (core.Waits).
	Waits func(core.State) map[string]core.Wait
	// QuorumLost returns why this node has no leader, or "" if it has one.
	QuorumLost func() string

	memoInterval time.Duration
	pollInterval time.Duration
	quorumAfter  time.Duration
	tune         func(*sender) // for tests

	receivers atomic.Pointer[[]config.Receiver] // see SetReceivers
	leader    atomic.Pointer[leader]            // nil while another node leads
	quorum    atomic.Pointer[Notice]            // nil unless this node has raised its quorum alarm
	failures  sync.Map                          // by receiver key: why the last delivery failed, or "" if it succeeded
}

// New returns the alarms of a node. alive reports whether the node receives the heartbeats of a host.
func New(c config.Config, cluster Cluster, alive func(host string) bool, log *slog.Logger) *Alarms {
	a := &Alarms{
		config: c, cluster: cluster, alive: alive, log: log,
		memoInterval: memoInterval, pollInterval: pollInterval, quorumAfter: quorumAfter, tune: func(*sender) {},
	}
	a.SetReceivers(c.Receivers())
	return a
}

// Run delivers alarms until ctx is done.
func (a *Alarms) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if a.QuorumLost != nil {
		wg.Go(func() { a.watchQuorum(ctx) })
	}
	for range wait.Changes(ctx, a.cluster.Watch, a.pollInterval) {
		if a.cluster.IsLeader() {
			a.lead(ctx)
		}
	}
}

// lead delivers the cluster's alarms for as long as this node is the leader.
func (a *Alarms) lead(ctx context.Context) {
	limited, stop := context.WithTimeout(ctx, clusterTimeout)
	s, err := a.cluster.LatestState(limited)
	stop()
	if err != nil {
		return // Run retries at the next tick
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group := a.newSenderGroup()
	defer group.stop()

	l := newLeader(s, group.senders, a.alive, a.log)
	l.network, l.waits = a.Network, a.Waits
	group.start(ctx)
	wg.Go(func() { a.makeForecasts(ctx, l) })
	wg.Go(func() { a.writeMemos(ctx, l) })
	a.leader.Store(l)
	defer a.leader.Store(nil)

	changed, unwatch := a.cluster.Watch()
	defer unwatch()
	for restUntil := time.Now(); ctx.Err() == nil; {
		// The state is read first, so that no later event comes from a former leader or goes to the old receivers.
		state := a.cluster.State()
		if !a.cluster.IsLeader() {
			return
		}
		if group.update(l.lasting, l.markDirty) {
			l.setSenders(group.senders)
			group.start(ctx)
		}
		began := time.Now()
		next := restUntil.Sub(began)
		if next > 0 {
			l.followEvents(state)
		} else {
			l.follow(state)
			next, restUntil = a.pollInterval, time.Now().Add(min(restFactor*time.Since(began), maxRest))
		}
		select {
		case <-changed:
		case <-time.After(next):
		case <-ctx.Done():
		}
	}
}

// forecast says which failures the cluster could not cope with.
type forecast struct {
	limits    []core.Limit
	shortages []core.Shortage
}

// makeForecasts keeps the leader's forecast up to date. A forecast simulates the failure of every host, so the other
// alarms must not wait for it. Its own alarms are delayed by neededAfter anyway.
func (a *Alarms) makeForecasts(ctx context.Context, l *leader) {
	for {
		began, s, f := time.Now(), a.cluster.State(), &forecast{}
		if a.Limits != nil {
			f.limits = a.Limits(s)
		}
		if a.Shortages != nil {
			f.shortages = a.Shortages(s)
		}
		l.forecast.Store(f)
		if wait.Sleep(ctx, a.pollInterval+min(restFactor*time.Since(began), neededAfter/2)) != nil {
			return
		}
	}
}
