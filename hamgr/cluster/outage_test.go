package cluster

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// replaceWhileAway stops h3 and gives the vote of h2 to h4. The log of h3 still lists h1, h2 and h3 as the managers.
func replaceWhileAway(t *testing.T) *lab {
	l := newLab(t, nil)
	l.start("h1", "h2", "h3", "h4")
	l.register("h1", "h2", "h3", "h4")
	l.protect("web", "h1", "h2")
	l.sees("h3", "the guest", has("web", core.Syncing, 1))
	l.stop("h3")
	l.add("h4")
	l.until("a leader other than h2", func() bool {
		name, c := l.leader()
		if name == "h2" {
			_ = c.HandOver(t.Context(), "h1") // retried if it fails
		}
		return name != "h2"
	})
	l.remove("h2")
	for _, name := range []string{"h1", "h2", "h4"} {
		l.sees(name, "the new managers", managed("h1", "h3", "h4"))
	}
	return l
}

// TestVoteForUnknownVoter needs the vote of a manager that does not know that the candidate is a manager.
func TestVoteForUnknownVoter(t *testing.T) {
	l := replaceWhileAway(t)
	l.stop("h1")
	l.stop("h2")
	l.start("h3")
	l.register("h3")
	if name, _ := l.leader(); name != "h4" {
		t.Errorf("got leader %s, want h4, the only one with the whole log", name)
	}
	l.sees("h3", "the new managers", managed("h1", "h3", "h4"))
	if stale := l.hosts["h3"].Stale(); stale != nil {
		t.Errorf("got %q after the election, want a current state", stale)
	}
}

// TestStartedWithoutLeader restarts too few hosts, one of which has missed a change of the managers.
func TestStartedWithoutLeader(t *testing.T) {
	l := replaceWhileAway(t)
	for _, name := range []string{"h1", "h2", "h4"} {
		l.stop(name)
	}
	l.start("h2", "h3")
	h3 := l.hosts["h3"]
	if got := h3.State().Index; got != 0 {
		t.Errorf("got index %d for decisions, want 0", got)
	}
	if got := h3.LastKnown().Protections["web"].Primary; got != "h1" {
		t.Errorf("got primary %q in the last known state, want h1", got)
	}
	l.until("h3 learns the managers from h2", func() bool {
		return strings.HasSuffix(h3.QuorumLost(), "start h1 or h4")
	})
	if h3.Stale().LastChange.IsZero() {
		t.Error("got no time of the last change, want that of the last event")
	}
}
