package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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
	l.until("h3 learns the managers from h2", func() bool { return strings.HasSuffix(h3.QuorumLost(), "start h1 or h4") })
	if h3.Stale().LastChange.IsZero() {
		t.Error("got no time of the last change, want that of the last event")
	}
}

func TestDiagnose(t *testing.T) {
	managers := func(names ...string) map[string]string {
		m := map[string]string{}
		for _, name := range names {
			m[name] = address(name)
		}
		return m
	}

	log := func(term, last uint64, voters ...string) reply {
		return reply{LogStatus: apiv1.LogStatus{LastTerm: term, Last: last, Voters: managers(voters...)}}
	}
	first := log(2, 10, "h1", "h2", "h3")
	down := reply{err: errors.New("no route to host")}
	for name, c := range map[string]struct {
		replies map[string]reply
		want    string
	}{
		"alone": {map[string]reply{"h1": first, "h2": down, "h3": down}, "start h2 or h3"},
		"the votes have moved twice": {
			map[string]reply{"h1": first, "h2": log(3, 20, "h2", "h3", "h4"), "h3": log(4, 30, "h3", "h4", "h5")},
			"(h3, h4, h5) must be running and reachable; start h4 or h5",
		},
		"a longer log of an older term": {
			map[string]reply{"h1": log(2, 99, "h1", "h2", "h3"), "h6": log(3, 20, "h3", "h4", "h5")},
			"start 2 of h3, h4, h5",
		},
		"an older release": {
			map[string]reply{"h1": first, "h2": {LogStatus: apiv1.LogStatus{Last: 50}}}, "has not elected one yet",
		},
		"no log yet": {
			map[string]reply{"h1": {LogStatus: apiv1.LogStatus{Managers: managers("h2")}}}, "start h2",
		},
		"cut off from the leader": {
			map[string]reply{"h1": first, "h2": {LogStatus: apiv1.LogStatus{Leader: "h3"}}}, "no contact with the leader, h3",
		},
	} {
		if got := diagnose("h1", newestVoters("h1", c.replies), c.replies).Reason; !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
