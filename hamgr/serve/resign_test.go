package serve

import (
	"context"
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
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
