package cluster

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// All hosts have lost power, and the backup host stays off. The primary finds its guest gone and asks for a failover,
// which must not leave the guest waiting for that host.
func TestFailoverToAHostThatHasNotReturnedIsTakenBack(t *testing.T) {
	l := newLab(t, noTimeouts)
	h1 := l.ledByH1("h1", "h2", "h3")
	l.protect("g1", "h2", "h3")
	l.must(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})
	s := newSight("h1", "h2")
	l.lead(s)
	l.until("the leader grants", func() bool { return h1.Voter().Leads })

	l.must(core.Command{Kind: core.FailOver, Domain: "g1", Generation: 1, CannotEmit: true})
	if got := h1.State().Failures[0].Trigger.Kind; got != core.TriggerOther {
		t.Errorf("got the trigger %q, want the leader to have set one", got)
	}

	s.kill("h3")
	l.sees("h2", "the guest returns to its host", func(s core.State) bool {
		p := s.Protections["g1"]
		return p.Primary == "h2" && p.Generation > 2 && p.Former == ""
	})
}

func TestLeaderLogsWhyAGuestDoesNotFailOver(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check.Must(t, err)
	defer log.Close()
	l := newLab(t, func(c *Config) {
		noTimeouts(c)
		c.Log = log
	})
	logs := func(code core.WaitCode) {
		l.until("the leader logs "+string(code), func() bool {
			text, _ := os.ReadFile(log.Name())
			return strings.Count(string(text), "code="+string(code)) == 1
		})
	}
	h1 := l.ledByH1("h1", "h2", "h3")
	l.protect("g1", "h2", "h3")
	l.must(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})

	s := newSight("h1")
	s.kill("h2")
	s.kill("h3")
	leads := &leader{Cluster: h1, ctx: t.Context(), sight: s}
	for range 2 {
		leads.Decide()
		leads.propose(core.Command{Kind: core.FailOver, Domain: "g1", Generation: 9})
	}
	logs(core.WaitBothHostsDown)
	logs(core.WaitRefused)

	farAhead := core.State{Nodes: h1.State().Nodes, ManagersIndex: math.MaxUint64}
	leads.changeVote(farAhead, core.Command{Kind: core.ManagerAdded, Node: &core.Node{Name: "h2"}})
	logs(core.WaitNotCommitted)
}

// fadingSight stops hearing h2 without suspecting it, so that the leader proposes no failover of its own.
type fadingSight struct {
	*sight
	silent atomic.Bool
}

func (s *fadingSight) SinceHeartbeat(peer string) time.Duration {
	if peer == "h2" && s.silent.Load() {
		return time.Hour
	}
	return 0
}

// hamgr start asks for this failover when a guest waits for its dependencies.
func TestOperatorFailsAnUnbufferedGuestOverAfterTheLease(t *testing.T) {
	l := newLab(t, noTimeouts)
	h1 := l.ledByH1("h1", "h2", "h3")
	l.protect("g1", "h2", "h3")
	l.must(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})
	l.must(core.Command{Kind: core.Change, Domain: "g1", Generation: 1, Options: &core.Options{Unbuffered: &[]string{"bfd"}}})
	s := &fadingSight{sight: newSight("h1", "h2", "h3")}
	l.lead(s)
	l.until("the leader grants", func() bool { return h1.Voter().Leads })

	failover := core.Command{Kind: core.FailOver, Domain: "g1", Generation: 1}
	if err := l.propose(failover); !errors.Is(err, core.ErrUnfenced) {
		t.Fatalf("got %v while the primary has a lease, want a refusal", err)
	}
	s.silent.Store(true)
	l.until("the lease expires", func() bool { return h1.manager.View(s, time.Now()).LeaseExpired("h2") })
	l.must(failover)
}
