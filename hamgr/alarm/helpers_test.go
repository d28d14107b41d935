package alarm

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// agreed is a fake cluster with one leader.
type agreed struct {
	*testing.T
	*clustertest.Cluster
	leader atomic.Value // its name
}

// member is a node of that cluster.
type member struct {
	*agreed
	name string
}

func newAgreed(t *testing.T) *agreed {
	c := &agreed{T: t, Cluster: clustertest.New(t, "h1", "h2", "h3")}
	c.lead("h3")
	c.protect("web1")
	return c
}

// protect protects a guest on h1, with its replica on h2.
func (c *agreed) protect(domain string) {
	c.Protect(core.Order{Domain: domain, UUID: domain, Mode: core.Buffer}, "h1", "h2")
}

// about returns a command for the guest's current generation.
func (c *agreed) about(domain string, cmd core.Command) {
	cmd.Domain, cmd.Generation = domain, c.Guest(domain).Generation
	c.must(cmd)
}

func (c *agreed) must(cmd core.Command) {
	c.Helper()
	check.Must(c.T, c.Apply(cmd))
}

func (c *agreed) Propose(ctx context.Context, cmd core.Command) error {
	defer news.Tell()
	return c.Cluster.Propose(ctx, cmd)
}

func (c *agreed) note(m memo) {
	text, err := json.Marshal(m)
	check.Must(c.T, err)
	c.must(core.Command{Kind: core.AlarmsTold, Alarms: string(text)})
}

func (c *agreed) lead(name string) {
	c.leader.Store(name)
	c.EditState(func(*core.State) {}) // An election wakes the watchers.
}

func (c *agreed) LatestState(context.Context) (core.State, error) { return c.State(), nil }

func (m member) IsLeader() bool { return m.leader.Load() == m.name }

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
