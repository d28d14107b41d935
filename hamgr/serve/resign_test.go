package serve

import (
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
