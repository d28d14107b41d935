package scale

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// managers holds the cluster's replicated state in memory.
type managers struct {
	mu      sync.Mutex // guards the fields below
	state   core.State
	watch   map[chan struct{}]bool
	silent  map[string]bool // the hosts that are down
	waiting bool            // the leader's decisions are suspended
	changed func(c core.Command, err error)
}

func (m *managers) State() core.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

func (m *managers) Watch() (<-chan struct{}, func()) {
	c := make(chan struct{}, 1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watch[c] = true
	return c, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.watch, c)
	}
}

func (m *managers) apply(c core.Command) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	c.Time = time.Now()
	err := core.Apply(&m.state, m.state.Index+1, c)
	m.changed(c, err)
	for w := range m.watch {
		select {
		case w <- struct{}{}:
		default:
		}
	}
	return err
}

// wait suspends or resumes the leader's decisions.
func (m *managers) wait(yes bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting = yes
}

func (m *managers) waits() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waiting
}

// silence sets whether the managers miss a host's heartbeats.
func (m *managers) silence(host string, silent bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silent[host] = silent
}

// decide applies the leader's current decisions.
func (m *managers) decide(hosts []*host) {
	m.mu.Lock()
	s, v := m.state, core.View{Now: time.Now()}
	dead := map[string]bool{}
	for _, h := range hosts {
		if dead[h.name] = m.silent[h.name]; !dead[h.name] {
			v.Alive = append(v.Alive, h.name)
		}
	}
	m.mu.Unlock()
	v.Dead = func(n string) (bool, string) { return dead[n], "no heartbeat from " + n }
	v.HostSilence = func(n string) time.Duration {
		if dead[n] {
			return core.LostAfter // These tests skip the wait for a lost host.
		}
		return 0
	}
	for _, c := range core.Decide(s, v) {
		if m.waits() {
			return
		}
		_ = m.apply(c) // A refused command is decided again in the next round.
	}
}

// heard is a host's connection to the managers. Its proposals fail while the host is down.
type heard struct {
	*managers
	host *host
}

var errDead = errors.New("no answer")

func (h heard) Propose(_ context.Context, c core.Command) error {
	if h.host.dead.Load() {
		return errDead
	}
	return h.apply(c)
}

// settleReplica is the simulated duration of an initial sync.
const settleReplica = 300 * time.Millisecond

// protect takes the next step that the agents would take for a protected guest.
func (w *world) protect(g *guest) error {
	s := w.managers.State()
	p, ok := s.Protections[g.name]
	if !ok {
		w.closeStandby(g)
		if g.protected && g.router != nil && !w.hosts[g.at].dead.Load() {
			return w.managers.apply(core.Command{Kind: core.Protect, Domain: g.name, Protection: &core.Protection{
				Order: core.Order{Domain: g.name, UUID: g.uuid, Mode: core.Buffer}, Owner: core.Owner{Primary: w.hosts[g.at].name}}})
		}
		return nil
	}
	w.closeStandby(g, p.Primary, p.Backup)
	tell := func(k core.Kind) error {
		return w.managers.apply(core.Command{Kind: k, Domain: g.name, Generation: p.Generation})
	}
	primary := w.named(p.Primary)
	if primary.dead.Load() {
		return nil
	}
	switch p.Phase {
	case core.Lost:
		return w.managers.apply(core.Command{Kind: core.Unprotect, Domain: g.name})
	case core.Recovering:
		if err := w.restore(g, primary, p); err != nil {
			return err
		}
		return tell(core.Restored)
	}
	if g.router == nil { // The guest was shut down.
		return tell(core.Unprotect)
	}
	if p.Phase != core.Syncing || w.named(p.Backup).dead.Load() {
		return nil
	}
	if g.taps[p.Backup] == nil {
		return w.open(g, p.Backup)
	}
	if time.Since(p.Since) < settleReplica {
		return nil
	}
	return tell(core.Synced)
}

func (w *world) named(name string) *host {
	for _, h := range w.hosts {
		if h.name == name {
			return h
		}
	}
	panic(fmt.Sprintf("no host %q", name))
}
