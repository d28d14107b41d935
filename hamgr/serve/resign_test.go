package serve

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

func TestStepOfADepartureEndsAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := &departure{ctx: t.Context()}, time.Now()
		err := d.Within(time.Second, func() error { return d.Sleep(time.Hour) })
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took != time.Second {
			t.Errorf("got %v after %v, want a timeout after 1 s", err, took)
		}

		d = &departure{ctx: t.Context()}
		check.Must(t, d.Within(time.Hour, func() error { return d.Sleep(time.Second) }))
		if d.ctx.Err() == nil {
			t.Error("got a context that outlives its step")
		}
	})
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

// The first two hosts leave for work on their rack. The third follows, and then the site starts without it.
func TestVotesSurviveTheShutdownOfOneHostAfterTheOther(t *testing.T) {
	s, h1 := newSite(t)
	h2, h3 := s.join(h1, "h2").start(), s.join(h1, "h3").start()
	h1.awaitManagers("h1 h2 h3")
	h4, h5 := s.join(h1, "h4").start(), s.join(h1, "h5").start()
	shutDown := func(m *testNode) {
		check.Until(t, m.cfg.Node+" hears the spare hosts", func() bool {
			alive := m.view().Alive
			return slices.Contains(alive, "h4") && slices.Contains(alive, "h5")
		})
		m.do(http.MethodPost, "/v1/nodes/"+m.cfg.Node+"/drain", apiv1.DrainRequest{UntilRestart: true})
		check.Until(t, m.cfg.Node+" may stop", func() bool {
			return m.State().Nodes[m.cfg.Node].Leaving && m.AwaitSuccessor(t.Context()) == nil
		})
		m.stop()
	}
	for _, m := range []*testNode{h1, h2} {
		shutDown(m)
		if voters := m.State().Voters(); len(voters) != 3 || slices.Contains(voters, m.cfg.Node) {
			t.Fatalf("%s has stopped with the managers %v, want three others", m.cfg.Node, voters)
		}
	}
	shutDown(h3)
	h4.awaitManagers("h3 h4 h5")
	h4.stop()
	h5.stop()

	for _, m := range []*testNode{h1, h4, h5} {
		m.launch()
	}
	h1.awaitManagers("h3 h4 h5")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h1.AwaitSuccessor(canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want an interrupted wait", err)
	}
}
