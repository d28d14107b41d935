package serve

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// awaitStale waits until the node's status is marked as stale for a reason that contains a text.
func (m *testNode) awaitStale(reason string) {
	m.t.Helper()
	check.Until(m.t, m.cfg.Node+" reports: "+reason, func() bool {
		status, err := m.root().Status(m.t.Context())
		return err == nil && status.Stale != nil && strings.Contains(status.Stale.Reason, reason)
	})
}

// lead makes the node the leader, so that a test can stop the others without an election.
func (m *testNode) lead(others ...*testNode) {
	check.Until(m.t, m.cfg.Node+" leads", func() bool {
		for _, other := range others {
			if other.cluster.IsLeader() {
				_ = other.cluster.HandOver(m.t.Context(), m.cfg.Node) // retried if it fails
			}
		}
		return m.cluster.IsLeader()
	})
}

func threeManagers(t *testing.T) (s *site, h1, h2, h3 *testNode) {
	s, h1 = newSite(t)
	h2, h3 = s.join(h1, "h2"), s.join(h1, "h3")
	h1.stop()
	for _, m := range []*testNode{h1, h2, h3} {
		m.cfg.Heartbeat.Timeout = time.Second // these tests wait until a stopped host counts as down
		m.start()
	}
	for _, m := range []*testNode{h1, h2, h3} {
		m.awaitManagers("h1 h2 h3")
	}
	h1.lead(h2, h3)
	return s, h1, h2, h3
}

func TestReinstalledManagerRegainsItsVote(t *testing.T) {
	s, h1, _, h3 := threeManagers(t)
	h3.stop()
	h1.do(http.MethodDelete, "/v1/nodes/h3", nil)
	h1.awaitManagers("h1 h2")
	s.join(h1, "h3").start().awaitManagers("h1 h2 h3")
	if !h1.State().AutoManagers {
		t.Error("got manually chosen managers, want automatic ones")
	}
}

func TestManagerWithoutLogRegainsItsVote(t *testing.T) {
	_, _, _, h3 := threeManagers(t)
	before := h3.State().ManagersIndex
	h3.stop()
	check.Must(t, os.RemoveAll(RaftDir(h3.cfg.DataDir)))
	h3.start()
	check.Until(t, "h3 votes again", func() bool {
		st := h3.State()
		return st.ManagersIndex > before && len(st.Managers) == 3
	})
}

// TestStatusNamesManagersToStart shuts the hosts down in turn, and starts one whose vote has moved meanwhile.
func TestStatusNamesManagersToStart(t *testing.T) {
	s, h1, h2, h3 := threeManagers(t)
	h4 := s.join(h1, "h4").start()
	h3.stop()
	h1.do(http.MethodPost, "/v1/nodes/h3/drain", nil)
	h1.do(http.MethodDelete, "/v1/managers/h3", nil)
	h2.awaitManagers("h1 h2 h4")
	for _, m := range []*testNode{h1, h2, h4} {
		m.stop()
	}

	h3.launch().awaitStale("start h1 or h2")
	h2.launch()
	h3.awaitStale("start h1 or h4")
	h4.launch()
	h3.awaitManagers("h1 h2 h4")
}

// TestRemovedHostIsTold starts a host that was removed while it was off. The managers are running and refuse it.
func TestRemovedHostIsTold(t *testing.T) {
	_, h1, _, h3 := threeManagers(t)
	h3.stop()
	h1.do(http.MethodDelete, "/v1/nodes/h3", nil)
	h3.launch().awaitStale("may have been removed")
}
