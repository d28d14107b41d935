package alarm

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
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

// Alarms tells the receivers of one node's configuration while that node leads. Each has a queue and a goroutine of its own, so none
// waits for another.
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

	noteEvery time.Duration
	tune      func(*sender) // for tests

	leader atomic.Pointer[leader] // nil while another node leads
}

// New makes the alarms of a node. alive says whether it hears a host.
func New(c config.Config, cluster Cluster, alive func(host string) bool, log *slog.Logger) *Alarms {
	return &Alarms{config: c, cluster: cluster, alive: alive, log: log, noteEvery: noteEvery, tune: func(*sender) {}}
}

// Run tells the receivers until ctx ends.
func (a *Alarms) Run(ctx context.Context) {
	changed, stop := a.cluster.Watch()
	defer stop()
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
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
	l.network, l.shortages = a.Network, a.Shortages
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
		s := newSender(sources{Receiver: r, Cluster: a.config.Cluster, Node: a.config.Node}, a.log)
		a.tune(s)
		out = append(out, s)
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

// testTimeout is for how long a receiver may take for a test, while somebody waits.
const testTimeout = 5 * time.Second

// Active are the alarms that have begun and are not over, the oldest first; ok: this node leads, and knows them.
func (a *Alarms) Active() (list []client.Alarm, ok bool) {
	l := a.leader.Load()
	if l == nil {
		return nil, false
	}
	for _, n := range l.lasting() {
		if n.Type == HostDown { // it has that of one of its guests
			n.Guest = ""
		}
		list = append(list, client.Alarm{ID: n.ID, Type: n.Type, Severity: n.Severity, Since: n.Time, Host: n.Host, Guest: n.Guest, Cause: n.Cause})
	}
	return list, true
}

// Test tells every receiver something harmless, all at once, and says who has taken it.
func (a *Alarms) Test(ctx context.Context, cause string) []client.AlarmTest {
	n := Notice{Type: Test, Stage: Message, Time: time.Now().UTC(), Host: a.config.Node, Cause: cause}.identified()
	senders := a.senders()
	out := make([]client.AlarmTest, len(senders))
	var wg sync.WaitGroup
	for i, s := range senders {
		s.tryTimeout = testTimeout
		wg.Go(func() {
			out[i].Receiver = s.Name()
			if err := s.try(ctx, n); err != nil {
				out[i].Problem = err.Error()
			}
		})
	}
	wg.Wait()
	return out
}
