package alarm

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// Cluster is what alarms need of the managers; a cluster.Cluster has it.
type Cluster interface {
	IsLeader() bool
	State() core.State
	LatestState(ctx context.Context) (core.State, error)
	Watch() (changed <-chan struct{}, stop func())
	Propose(ctx context.Context, c core.Command) error
}

const (
	// lookEvery is how often it is looked for what no decision says, such as a host that is back.
	lookEvery = time.Second
	// noteEvery is how often the next leader gets a new memo at most: each is an entry in the cluster's log.
	noteEvery      = 10 * time.Second
	clusterTimeout = 2 * time.Second
)

// Alarms notifies the receivers in one node's configuration while that node is the leader, and when it has lost
// quorum. Each receiver has its own queue and goroutine, so none waits for another.
type Alarms struct {
	config  config.Config
	log     *slog.Logger
	cluster Cluster
	alive   func(host string) bool

	// Limits are failures that protected guests would not survive, as the leader knows (core.Limits); Network has what is wrong between the nodes, as it finds
	// out; known: it has looked. They are set before Run; nil: nobody looks.
	Limits  func(core.State) []core.Limit
	Network func() (faults []core.Unfit, known bool)
	// Shortages are failures after which guests would find no place (core.Shortages); likewise.
	Shortages func(core.State) []core.Shortage
	// Waits returns the guests that are down and waiting (core.Waits). It may be nil.
	Waits func(core.State) map[string]core.Wait
	// QuorumLost says why this node has no leader, or returns "" if it has one. It may be nil.
	QuorumLost func() string

	noteEvery   time.Duration
	lookEvery   time.Duration
	quorumAfter time.Duration
	tune        func(*sender) // for tests

	leader   atomic.Pointer[leader] // nil while another node leads
	quorum   atomic.Pointer[Notice] // nil unless this node has raised its quorum alarm
	failures failures
}

// New makes the alarms of a node. alive says whether it hears a host.
func New(c config.Config, cluster Cluster, alive func(host string) bool, log *slog.Logger) *Alarms {
	return &Alarms{
		config: c, cluster: cluster, alive: alive, log: log,
		noteEvery: noteEvery, lookEvery: lookEvery, quorumAfter: quorumAfter, tune: func(*sender) {},
	}
}

// Run tells the receivers until ctx ends.
func (a *Alarms) Run(ctx context.Context) {
	changed, stop := a.cluster.Watch()
	defer stop()
	tick := time.NewTicker(a.lookEvery)
	defer tick.Stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	if a.QuorumLost != nil {
		wg.Go(func() { a.watchQuorum(ctx) })
	}
	for {
		if a.cluster.IsLeader() {
			a.lead(ctx, changed, tick.C)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

// lead tells the receivers for as long as this node leads.
func (a *Alarms) lead(ctx context.Context, changed <-chan struct{}, tick <-chan time.Time) {
	limited, enough := context.WithTimeout(ctx, clusterTimeout)
	s, err := a.cluster.LatestState(limited)
	if enough(); err != nil {
		return // it is tried again soon
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	senders := a.senders()
	l := newLeader(s, senders, a.alive, a.Limits, a.log)
	l.network, l.shortages, l.waits = a.Network, a.Shortages, a.Waits
	for _, s := range senders {
		wg.Go(func() { s.run(ctx) })
	}
	wg.Go(func() { a.note(ctx, l) })
	a.leader.Store(l)
	defer a.leader.Store(nil)
	for a.cluster.IsLeader() {
		l.follow(a.cluster.State())
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick:
		}
	}
}

// senders are new ones for all receivers, with empty queues.
func (a *Alarms) senders() (out []*sender) {
	for _, r := range a.config.Receivers() {
		for _, one := range perRecipient(r) {
			s := newSender(sources{Receiver: one, Cluster: a.config.Cluster, Node: a.config.Node, allTo: r.To}, a.log)
			s.outcome = func(err error) { a.failures.note(s.key(), err) }
			a.tune(s)
			out = append(out, s)
		}
	}
	return out
}

// note has the cluster agree on how far the receivers have been told, when that has changed.
func (a *Alarms) note(ctx context.Context, l *leader) {
	for wait.For(ctx, a.noteEvery) == nil {
		m, needed := l.toNote(a.cluster.State())
		if !needed {
			continue
		}
		text, err := json.Marshal(m)
		if err == nil {
			limited, cancel := context.WithTimeout(ctx, clusterTimeout)
			err = a.cluster.Propose(limited, core.Command{Kind: core.AlarmsTold, Alarms: string(text)})
			cancel()
		}
		if err != nil { // also while a host runs an older hamgr
			l.delivered()
		}
	}
}

// Active returns the alarms that have not ended, oldest first. ok is false unless this node is the leader.
func (a *Alarms) Active() (list []apiv1.Alarm, ok bool) {
	l := a.leader.Load()
	if l == nil {
		return nil, false
	}
	for _, n := range l.lasting() {
		list = append(list, n.listed())
	}
	return list, true
}

// listed converts a notice for the API.
func (n Notice) listed() apiv1.Alarm {
	if n.Type == HostDown { // the notice comes from the failover of one of the host's guests
		n.Guest = ""
	}
	return apiv1.Alarm{
		ID: n.ID, Type: n.Type, Severity: n.Severity, Since: n.Time, Host: n.Host, Guest: n.Guest, Cause: n.Cause,
	}
}
