package serve

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

func TestLeaderResignsToAManagerThatStays(t *testing.T) {
	s, h1 := newSite(t)
	h2, h3 := s.join(h1, "h2").start(), s.join(h1, "h3").start()
	h1.awaitManagers("h1 h2 h3")
	for _, m := range []*testNode{h1, h2} {
		self := m.State().Nodes[m.cfg.Node]
		check.Until(t, "the restart is announced", func() bool {
			return m.Propose(t.Context(), core.Command{Kind: core.DaemonRestarting, Node: &self}) == nil
		})
	}
	check.Until(t, "h3 leads", func() bool {
		return h1.Resign(t.Context()) == nil && h2.Resign(t.Context()) == nil && h3.leader() == "h3"
	})
}

func TestOnlyTheLeaderWaitsBeforeItResigns(t *testing.T) {
	s, h1 := newSite(t)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	check.Until(t, "the leader's wait is interrupted", func() bool {
		return errors.Is(h1.Resign(canceled), context.Canceled)
	})
	check.Until(t, "the only manager remains the leader", func() bool {
		return h1.Resign(t.Context()) == nil && h1.leader() == "h1"
	})
	if err := s.join(h1, "h2").start().Resign(canceled); err != nil {
		t.Errorf("got %v, want a follower to return immediately", err)
	}
}

// watchedStop is a Role that reports whether its node still leads when its parts are stopped.
type watchedStop struct {
	Role
	leads *atomic.Bool
}

func (w watchedStop) Start(n *Node, part Parts) (hosts.Host, error) {
	part("watch", func(ctx context.Context) error {
		<-ctx.Done()
		w.leads.Store(n.cluster.IsLeader())
		return nil
	})
	return w.Role.Start(n, part)
}

func TestWitnessPassesTheLeadershipOnBeforeItStops(t *testing.T) {
	_, h1, _, w1 := withWitness(t)
	for _, host := range []string{"h1", "h2"} { // This makes the witness the best leader.
		h1.do(http.MethodPost, "/v1/nodes/"+host+"/drain", apiv1.DrainRequest{})
	}
	var leads atomic.Bool
	w1.stop()
	w1.role = watchedStop{w1.role, &leads}
	check.Until(t, "the witness stops as a follower", func() bool { // A transfer can time out on a busy machine.
		w1.start()
		check.Until(t, "the witness leads", w1.cluster.IsLeader)
		w1.stop()
		return !leads.Load()
	})
}
