package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// countChecks returns the number of test starts, and that of the other questions, which the hosts have received since.
func countChecks(w *world, names ...string) (starts, questions *atomic.Int32) {
	starts, questions = new(atomic.Int32), new(atomic.Int32)
	for _, name := range names {
		n := w.nodes[name]
		n.server.Host.Assess = func(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
			map[bool]*atomic.Int32{true: starts, false: questions}[g.Try].Add(1)
			return n.agent.Assess(ctx, g)
		}
	}
	return starts, questions
}

// failTestStart leaves the leader with a refusal by a host that has been repaired since.
func failTestStart(t *testing.T, w *world, host string) {
	w.nodes[host].agent.trial = errExpired
	w.candidates.Test(t.Context(), w.agreed, w.agreed.Protections["web1"], host)
	w.nodes[host].agent.trial = nil
}

func TestDrainPlanTestStartsAGuestOnce(t *testing.T) {
	w := testedWorld(t, core.Buffer)
	starts, _ := countChecks(w, "h2", "h3", "h4")
	if w.plan(t, apiv1.Work{Drain: "h1"}); starts.Load() != 1 {
		t.Errorf("got %d test starts, want 1", starts.Load())
	}
}

func TestOldRefusalCostsACheckNoOtherTestStart(t *testing.T) {
	w := testedWorld(t, core.ModeRestart)
	failTestStart(t, w, "h2")
	starts, _ := countChecks(w, "h2", "h3", "h4")
	why, err := w.nodes["h1"].server.whyNoNextReplica(t.Context(), w.agreed.Protections["web1"], core.Buffer)
	if why != "" || err != nil || starts.Load() != 1 {
		t.Errorf("got %q and %v after %d test starts, want one success", why, err, starts.Load())
	}
}

func TestExplainAsksNoMoreAboutAPinnedGuestAfterARefusal(t *testing.T) {
	for _, host := range []string{"h2", "h3"} {
		w := testedWorld(t, core.ModeRestart)
		failTestStart(t, w, host)
		w.setGuest("web1", func(p *core.Protection) { p.Pinned = "h2" })
		starts, questions := countChecks(w, "h2", "h3")
		check.Must(t, w.client("h2").Do(t.Context(), http.MethodGet, "/v1/protections/web1/explain", nil, new(core.Explanation)))
		if starts.Load() != 1 || questions.Load() != 1 {
			t.Errorf("%s: got %d test starts and %d questions, want one of each", host, starts.Load(), questions.Load())
		}
	}
}

func TestPlanSkipsTestStartsWhenItsTimeIsUp(t *testing.T) {
	for name, spend := range map[string]func(context.CancelFunc){
		"the time for test starts": func(context.CancelFunc) { time.Sleep(planTestTime) },
		"the time of the request":  func(cancel context.CancelFunc) { cancel() },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			q, first, second := (&scriptedHosts{}).inquiry(""), question{"g1", "h2"}, question{"g2", "h2"}
			q.wanted = map[question]bool{first: true}
			q.runTests(ctx)
			spend(cancel)
			q.wanted = map[question]bool{second: true}
			if q.runTests(ctx); len(q.tests) != 1 || q.skipped[first] || !q.skipped[second] {
				t.Errorf("after %s: got the results %v and skipped %v, want only the second skipped", name, q.tests, q.skipped)
			}
		})
	}
}

func TestOneFailedTestStartCountsAmongSuccesses(t *testing.T) {
	for _, result := range []core.TestResult{{}, {Why: "slow"}, {Why: "expired", Refused: true}} {
		q := (&scriptedHosts{}).inquiry("")
		q.tests = map[question]core.TestResult{{"g1", "h2"}: result, {"g1", "h3"}: {}, {"g1", "h4"}: {}}
		for range 50 { // The order of the results is random.
			if unfinished, failed := q.failedTest(); unfinished != (result.Why == "slow") || failed != (result.Why != "") {
				t.Fatalf("%+v: got unfinished = %t and failed = %t", result, unfinished, failed)
			}
		}
	}
}

func TestLateHandoversAreNotCalculated(t *testing.T) {
	w := testedWorld(t, core.Buffer)
	s := w.nodes["h1"].server
	s.View = func() core.View {
		t.Error("got a calculation after the time limit")
		return w.view()
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = s.proveAfterHandovers(ctx, w.agreed, []core.GuestPlan{{Domain: "web1", To: "h2", Backup: "h1"}}, false)
}

func TestSlowTestStartDelaysTheEndOfRestartMode(t *testing.T) {
	w := testedWorld(t, core.ModeRestart)
	ctx, stopWaiting := context.WithCancel(t.Context())
	defer stopWaiting()
	onTestStart(w, "h2", func() error {
		stopWaiting()
		<-t.Context().Done()
		return nil
	})
	err := w.nodes["h1"].server.mayChangeMode(ctx, w.agreed.Protections["web1"], core.Buffer)
	if apiv1.DetailOf(err) != apiv1.DetailBusy {
		t.Errorf("got %v, want an error after which the client repeats the request", err)
	}
}

func TestSuccessfulTestStartDoesNotReplaceConsent(t *testing.T) {
	w := testedWorld(t, core.ModeRestart)
	info := w.nodes["h1"].agent.domains["web1"]
	info.Findings = &apiv1.GuestFindings{Risks: finding.List{finding.Block(core.RiskClock, "its clock drifts")}}
	w.nodes["h1"].agent.domains["web1"] = info
	err := w.nodes["h1"].server.mayChangeMode(t.Context(), w.agreed.Protections["web1"], core.Buffer)
	wantError(t, err, apiv1.CodeRefused, 1, "its clock drifts")
}
