package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// hangingHosts never finish a test start.
type hangingHosts struct{ scriptedHosts }

func (*hangingHosts) TestStart(ctx context.Context, _ core.State, _ core.Protection, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// A node that gives up on the leader reports that the cluster has no majority, although one host is merely slow.
func TestExplainEndsItsTrialsBeforeAForwardedRequestExpires(t *testing.T) {
	w := testedWorld(t, core.Buffer)
	s := w.nodes["h1"].server
	s.Host.Bridges = func(context.Context, string) ([]apiv1.Bridge, error) { return nil, nil }
	synctest.Test(t, func(t *testing.T) {
		w.candidates = cluster.NewCandidates(&hangingHosts{})
		s.Candidates = w.candidates
		began := time.Now()
		e, err := s.explain(httptest.NewRequest(http.MethodGet, "/", nil), w.agreed.Protections["web1"])
		if got, want := time.Since(began), forwardTimeout-5*time.Second; err != nil || got != want || len(e.Unfit) > 0 {
			t.Errorf("got the unsuitable hosts %v and %v after %v, want none after %v", e.Unfit, err, got, want)
		}
		time.Sleep(time.Hour) // The test starts reach their own limit.
	})
}

func TestExplainTestStartsNoHostThatHasRefused(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.only(errNoBridge)
	check.Must(t, w.client("h2").Do(t.Context(), http.MethodGet, "/v1/protections/g0/explain", nil, nil))
	if w.wantQuestions(8); len(w.started) > 0 {
		t.Errorf("got the test starts %v, want none", w.started)
	}
}

// The leader avoids a host after a failed test start, so no forecast leads to that host any more.
func TestExplainRepeatsAFailedTestStart(t *testing.T) {
	w := testedWorld(t, core.Buffer, "h3")
	w.nodes["h1"].server.View = func() core.View { return w.candidates.WithTests(w.view(), w.agreed.Nodes) }
	explain := func() (e core.Explanation) {
		check.Must(t, w.client("h2").Do(t.Context(), http.MethodGet, "/v1/protections/web1/explain", nil, &e))
		return e
	}
	for attempt := range 2 {
		if got := explain().Unfit; !slices.Equal(got, []core.Unfit{{Node: "h3", Why: errExpired.Error()}}) {
			t.Errorf("attempt %d: got the unsuitable hosts %v, want h3", attempt, got)
		}
	}
	w.nodes["h3"].agent.trial = nil
	if got := explain(); len(got.Unfit) > 0 || !slices.Contains(got.NextBackups(), "h3") {
		t.Errorf("got the unsuitable hosts %v and the next backup hosts %v after the repair, want h3 to be used",
			got.Unfit, got.NextBackups())
	}
}

func TestExplainTestStartsNoHostOutsideItsForecast(t *testing.T) {
	w := newAskedWorld(t, 1)
	var e core.Explanation
	check.Must(t, w.client("h2").Do(t.Context(), http.MethodGet, "/v1/protections/g0/explain", nil, &e))
	want := append(e.NextBackups(), w.agreed.Protections["g0"].Backup)
	if len(w.started) == 0 || slices.ContainsFunc(w.started, func(q question) bool { return !slices.Contains(want, q.host) }) {
		t.Errorf("got the test starts %v, want some, and only on %v", w.started, want)
	}
}
