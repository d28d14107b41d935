package scale

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
)

// managers holds the cluster's replicated state in memory.
type managers struct {
	*clustertest.Cluster
	changed func(c core.Command, err error)

	mu      sync.Mutex      // guards the fields below
	silent  map[string]bool // the hosts that are down
	waiting bool            // the leader's decisions are suspended
}

func (m *managers) apply(c core.Command) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.Apply(c)
	m.changed(c, err)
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
	s, v := m.State(), core.View{Now: time.Now()}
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
