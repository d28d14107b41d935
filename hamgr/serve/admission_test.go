package serve

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/test/check"
)

// threeHosts returns a cluster in which h1, h2 and h3 are managers and have the CA key.
func threeHosts(t *testing.T) (s *site, h1, h2, h3 *testNode) {
	s, h1 = newSite(t)
	h2, h3 = s.join(h1, "h2").start(), s.join(h1, "h3").start()
	h1.awaitManagers("h1 h2 h3")
	check.Until(t, "the managers have the CA key", func() bool { return h2.hasCAKey() && h3.hasCAKey() })
	return s, h1, h2, h3
}

// makeLeader hands the leadership over until m has it. Its name must be the first among the managers.
func makeLeader(m *testNode, others ...*testNode) {
	check.Until(m.t, m.cfg.Node+" leads", func() bool {
		for _, other := range others {
			_ = other.root().Do(m.t.Context(), http.MethodPost, "/v1/hand-over", nil, nil) // repeated if it fails
		}
		return m.cluster.IsLeader()
	})
}

func TestReturningHostAcceptsUnknownLeader(t *testing.T) {
	for name, before := range map[string]func(s *site, h1 *testNode){
		"new name":        func(*site, *testNode) {},
		"new certificate": func(s *site, h1 *testNode) { s.join(h1, "a4") },
		"removed and joined again": func(s *site, h1 *testNode) {
			s.join(h1, "a4")
			h1.do(http.MethodDelete, "/v1/nodes/a4", nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, h1, h2, h3 := threeHosts(t)
			before(s, h1)
			index := h1.State().Index
			check.Until(t, "h3 is up to date", func() bool { return h3.State().Index >= index })
			h3.stop()
			a4 := s.join(h1, "a4").start()
			h1.do(http.MethodPost, "/v1/managers/a4", nil)
			makeLeader(a4, h1, h2)
			h3.start()
			if got := h3.cluster.Standing(a4.identity().Credential()); got != identity.Member {
				t.Errorf("standing of the new leader: got %v, want %v", got, identity.Member)
			}
		})
	}
}

// A host that joined later has never seen the revoked certificate. It learns the fingerprint from the state.
func TestRevocationIsRecorded(t *testing.T) {
	s, h1 := newSite(t)
	old := s.join(h1, "h2")
	h1.do(http.MethodDelete, "/v1/nodes/h2", nil)
	if got, want := strings.Join(h1.State().Revoked, " "), old.identity().Certificate; got != want {
		t.Errorf("revoked certificates: got %q, want %q", got, want)
	}
	h3 := s.join(h1, "h3").start()
	h1.stop()
	check.Until(t, "h3 has no leader", func() bool { return h3.leader() == "" })
	if got := h3.cluster.Standing(old.identity().Credential()); got != identity.Refused {
		t.Errorf("standing without a leader: got %v, want %v", got, identity.Refused)
	}
}

func TestFailedJoinKeepsTheToken(t *testing.T) {
	s, h1 := newSite(t)
	token, err := identity.InviteSeveral(h1.cfg.Identity, h1.endpoint(), 1, time.Hour)
	check.Must(t, err)
	token.Node = "h2"
	h2 := s.machine("h2")
	own := h2.cfg.Addr
	h2.cfg.Addr = h1.cfg.Addr
	if err := h2.join(token); !errors.Is(err, identity.ErrRefused) ||
		!strings.Contains(err.Error(), "address of node h1") {
		t.Errorf("join with the address of h1: got %v, want a refusal", err)
	}
	h2.cfg.Addr = own
	check.Must(t, h2.join(token))
}

func TestUntrustedCauseIsBounded(t *testing.T) {
	s, h1 := newSite(t)
	follower := s.join(h1, "h2").start()
	p := core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h1"}}
	check.Must(t, h1.Propose(t.Context(), core.Command{Kind: core.Protect, Domain: "web1", Protection: &p}))
	cause := "\x1b[2J http://bob:secret@web1/?key=secret\n" + strings.Repeat("<", 3<<20)
	for _, m := range []*testNode{h1, follower} {
		check.Until(t, "the command is accepted", func() bool { // the leader may assign a backup host meanwhile
			generation := h1.State().Protections["web1"].Generation
			return m.Propose(t.Context(),
				core.Command{Kind: core.Trouble, Domain: "web1", Generation: generation, Cause: cause}) == nil
		})
	}
	events, err := h1.root().Events(t.Context(), 0, 0)
	check.Must(t, err)
	for _, e := range events {
		const want = "?[2J http://xxxxx@web1/?xxxxx <<<"
		if e.Kind == core.Trouble && (len(e.Cause) > safetext.MaxCause || !strings.HasPrefix(e.Cause, want)) {
			t.Errorf("got %d bytes that start with %.60q, want at most %d that start with %q",
				len(e.Cause), e.Cause, safetext.MaxCause, want)
		}
	}
}

func TestExpiringUserIsReported(t *testing.T) {
	s, h1 := newSite(t)
	problem := func() string { return h1.State().Nodes["h1"].Problem }
	s.user(h1, apiv1.User{Name: "bob", Role: apiv1.Viewer}, identity.WarnBefore+time.Hour)
	s.user(h1, apiv1.User{Name: "ann", Role: apiv1.Viewer}, identity.WarnBefore-time.Hour)
	check.Until(t, "ann is reported", func() bool {
		return strings.Contains(problem(), "certificate of ann expires on")
	})
	if strings.Contains(problem(), "bob") {
		t.Errorf("got %q, want no warning about bob", problem())
	}
	s.user(h1, apiv1.User{Name: "ann", Role: apiv1.Viewer}, 2*identity.WarnBefore)
	check.Until(t, "the renewal clears the warning", func() bool { return problem() == "" })

	now := time.Now()
	if got := expiryProblem(h1.identity(), core.State{}, now.AddDate(100, 0, 0)); got != "" {
		t.Errorf("a new host in 100 years: got %q, want no warning", got)
	}
	old := &identity.Identity{Name: "h1", Expires: now.Add(time.Hour)}
	if got := expiryProblem(old, core.State{}, now); !strings.Contains(got, "replace the cluster's CA") {
		t.Errorf("a host of an earlier release: got %q, want the advice to replace the CA", got)
	}
}
