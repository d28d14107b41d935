package alarm

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// agreed is a fake cluster with one leader.
type agreed struct {
	*testing.T
	mu      sync.Mutex // guards what follows
	state   core.State
	leader  string
	changed []chan struct{}
}

// member is a node of that cluster.
type member struct {
	*agreed
	name string
}

func newAgreed(t *testing.T) *agreed {
	c := &agreed{T: t, leader: "h3"}
	for _, n := range []string{"h1", "h2", "h3"} {
		c.must(core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: n, ID: n, Addr: n}})
	}
	c.protect("web1")
	return c
}

// protect protects a guest on h1, with its replica on h2.
func (c *agreed) protect(domain string) {
	p := core.Protection{
		Order: core.Order{Domain: domain, UUID: domain, Mode: core.Buffer},
		Owner: core.Owner{Primary: "h1", Backup: "h2"},
	}
	c.must(core.Command{Kind: core.Protect, Domain: domain, Protection: &p})
	c.about(domain, core.Command{Kind: core.Synced})
}

// about returns a command for the guest's current generation.
func (c *agreed) about(domain string, cmd core.Command) {
	cmd.Domain, cmd.Generation = domain, c.State().Protections[domain].Generation
	c.must(cmd)
}

func (c *agreed) must(cmd core.Command) {
	c.Helper()
	if err := c.Propose(c.Context(), cmd); err != nil {
		c.Fatal(err)
	}
}

func (c *agreed) Propose(_ context.Context, cmd core.Command) error {
	cmd.Time = time.Now().UTC()
	c.mu.Lock()
	defer c.mu.Unlock()
	err := core.Apply(&c.state, c.state.Index+1, cmd)
	c.pulse()
	return err
}

func (c *agreed) note(m memo) {
	text, err := json.Marshal(m)
	if err != nil {
		c.Fatal(err)
	}
	c.must(core.Command{Kind: core.AlarmsTold, Alarms: string(text)})
}

func (c *agreed) pulse() {
	news.Tell()
	for _, ch := range c.changed {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

func (c *agreed) lead(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = name
	c.pulse()
}

func (c *agreed) State() core.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *agreed) LatestState(context.Context) (core.State, error) { return c.State(), nil }

func (c *agreed) Watch() (<-chan struct{}, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := make(chan struct{}, 1)
	c.changed = append(c.changed, ch)
	return ch, func() {}
}

func (m member) IsLeader() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leader == m.name
}

// run runs the nodes' alarms until the test ends.
func (c *agreed) run(memoInterval time.Duration, receivers []config.Receiver, names ...string) *logs {
	l := &logs{}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, name := range names {
		a := New(config.Config{Alarms: receivers, Node: name}, member{c, name}, func(host string) bool {
			return host != "h1"
		}, slog.New(slog.NewTextHandler(l, nil)))
		a.memoInterval, a.tune = memoInterval, hasty
		wg.Go(func() { a.Run(ctx) })
	}
	c.Cleanup(func() { cancel(); wg.Wait() })
	return l
}

// words returns the notices that a webhook has received.
func words(r *strict.Receiver) (out []string) {
	for _, v := range r.Taken() {
		out = append(out, fmt.Sprint(v["id"], " ", v["stage"]))
	}
	return out
}
