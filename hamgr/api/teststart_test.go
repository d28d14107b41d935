package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var errExpired = errors.New("the certificate has expired")

// testedWorld has web1 on h1 with its replica on h2, and the unprotected guest "new". Test starts fail on some hosts.
func testedWorld(t *testing.T, mode core.Mode, failing ...string) *world {
	w := newWorld(t, "h1", "h1", "h2", "h3", "h4")
	protected(t, w)
	w.setGuest("web1", func(p *core.Protection) { p.Mode, p.Disks = mode, true })
	for _, name := range []string{"web1", "new"} {
		info := running(name)
		info.Disks = true
		w.nodes["h1"].agent.domains[name] = info
	}
	for _, host := range failing {
		w.nodes[host].agent.trial = errExpired
	}
	return w
}

func (w *world) leaderKnows(host string) (current bool, last core.TestResult) {
	v, p := w.candidates.WithTests(w.view(), w.agreed.Nodes), w.agreed.Protections["web1"]
	return v.Tested(p, host), v.LastTest(p, host)
}

func TestPlansTestStartTheNextReplica(t *testing.T) {
	for _, mode := range []core.Mode{core.Buffer, core.Checkpoint, core.ModeRestart} {
		for _, work := range []apiv1.Work{{Drain: "h1"}, {Drain: "h2"}, {Drain: "h2", NoSeed: true}} {
			w := testedWorld(t, mode, "h3")
			if got := w.plan(t, work)[0]; got.Backup != "h4" || got.Stays != "" {
				t.Errorf("%s, %+v: got %+v, want the replica on h4", mode, work, got)
			}
			if current, last := w.leaderKnows("h4"); !current || last.Why != "" {
				t.Errorf("%s, %+v: the leader would repeat the plan's test start", mode, work)
			}
			w.nodes["h4"].agent.trial = errExpired
			if got := w.plan(t, work)[0]; got.Backup != "h2" || strings.Count(got.Stays, "expired") != 2 {
				t.Errorf("%s, %+v: got %+v, want it to stay for the reasons of both hosts", mode, work, got)
			}
			w.nodes["h3"].agent.trial = nil
			if got := w.plan(t, work)[0]; got.Backup != "h3" {
				t.Errorf("%s, %+v: got %+v after the repair, want the replica on h3", mode, work, got)
			}
		}
	}
}

func TestShutdownMakesNoTestStart(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		w := testedWorld(t, core.Buffer, "h3", "h4")
		got := w.plan(t, apiv1.Work{Drain: host, UntilRestart: true})[0]
		if tested, _ := w.leaderKnows("h3"); tested || got.Stays != "" {
			t.Errorf("%s: got %+v and a test start: %t, want neither an obstacle nor a test start", host, got, tested)
		}
	}
}

func TestMoveTestStartsItsDestination(t *testing.T) {
	for _, noSeed := range []bool{false, true} {
		w := testedWorld(t, core.Buffer, "h3")
		_, err := w.client("h2").Failover(t.Context(), "web1", apiv1.FailoverRequest{To: "h3", NoSeed: noSeed}, false)
		wantError(t, err, apiv1.CodeRefused, 1, "web1 cannot move to h3", "expired")
		if got := w.plan(t, apiv1.Work{Move: "web1", To: "h3", NoSeed: noSeed})[0]; !strings.Contains(got.Stays, "expired") {
			t.Errorf("got the plan %+v, want the same reason", got)
		}

		w.plan(t, apiv1.Work{Move: "web1", To: "h4", NoSeed: noSeed})
		w.nodes["h4"].agent.trial = errors.New("the plan's test start was repeated")
		q := apiv1.FailoverRequest{To: "h4", NoSeed: noSeed, Consent: &core.Consent{}}
		_, err = w.client("h2").Failover(t.Context(), "web1", q, false)
		check.Must(t, err)
	}
}

func TestModeChangeAndSoloProveTheNextReplica(t *testing.T) {
	for name, c := range map[string]struct {
		from, to core.Mode
		failing  []string
		pinned   string
		refused  bool
	}{
		"no other host starts it":     {core.Buffer, core.ModeRestart, []string{"h3", "h4"}, "", true},
		"one other host starts it":    {core.Buffer, core.ModeRestart, []string{"h3"}, "", false},
		"no host can be tested":       {core.Buffer, core.ModeRestart, []string{"h3", "h4"}, "h2", false},
		"its backup host starts it":   {core.ModeRestart, core.Buffer, []string{"h3", "h4"}, "", false},
		"its pinned backup host does": {core.ModeRestart, core.Buffer, []string{"h3", "h4"}, "h2", false},
		"its pinned host does not":    {core.ModeRestart, core.Buffer, []string{"h2"}, "h2", true},
		"no host starts it":           {core.ModeRestart, core.Checkpoint, []string{"h2", "h3", "h4"}, "", true},
	} {
		w := testedWorld(t, c.from, c.failing...)
		w.setGuest("web1", func(p *core.Protection) { p.Pinned = c.pinned })
		s, p := w.nodes["h1"].server, w.agreed.Protections["web1"]
		for _, err := range []error{s.mayChangeMode(t.Context(), p, c.to), s.MayGiveUpReplica(t.Context(), p)} {
			if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "expired") {
				t.Errorf("%s: got %v, want a refusal with the reason: %t", name, err, c.refused)
			}
		}
		p.Phase = core.Syncing // It has no replica to lose.
		check.Must(t, s.mayChangeMode(t.Context(), p, c.to))
	}
}

func TestCheckMakesATestStart(t *testing.T) {
	rows := func(guest string, failing ...string) (text string, ok bool) {
		w := testedWorld(t, core.Buffer, failing...)
		got, err := w.nodes["h1"].server.checkGuest(t.Context(), apiv1.ProtectRequest{Domain: guest}, false)
		check.Must(t, err)
		list := got.([]apiv1.CheckResult)
		return fmt.Sprint(list), !slices.ContainsFunc(list, func(r apiv1.CheckResult) bool { return !r.OK })
	}
	if got, ok := rows("new", "h2", "h3", "h4"); ok || strings.Count(got, "expired") != 3 {
		t.Errorf("got %s, want a failure with the reasons", got)
	}
	if got, ok := rows("new", "h2", "h3"); !ok || !strings.Contains(got, "can be replicated to h4") {
		t.Errorf("got %s, want h4", got)
	}
	if got, ok := rows("web1", "h3", "h4"); !ok || strings.Count(got, "expired") != 2 {
		t.Errorf("got %s, want a warning with the reasons", got)
	}
	if got, _ := rows("web1", "h3"); strings.Contains(got, "next replica") {
		t.Errorf("got %s, want no warning", got)
	}
}

// slowStarts takes a second for each test start.
type slowStarts struct {
	scriptedHosts
	result error
	count  atomic.Int32
}

func (h *slowStarts) TestStart(context.Context, core.State, core.Protection, string) error {
	h.count.Add(1)
	time.Sleep(time.Second - time.Millisecond)
	return h.result
}

func TestPlanLimitsItsTestStarts(t *testing.T) {
	for name, c := range map[string]struct {
		result      error
		avoidSilent bool
		starts      int32
		obstacles   int
	}{
		"all succeed":           {nil, false, 3, 0},
		"they fail":             {errNoBridge, false, 9, 8},
		"they are not answered": {errTimeout, false, 9, 0},
		"a proof is needed":     {nil, true, 9, 52},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &slowStarts{result: c.result}
			q := h.inquiry("")
			q.Candidates, q.avoidSilent = cluster.NewCandidates(h), c.avoidSilent
			obstacles := 0
			q.settle(t.Context(), core.View{}, func(v core.View) {
				obstacles = 0
				v.Tested(guestNamed("other"), "h3")
				v.Tested(guestNamed("g0"), "h1")
				for i := range 60 {
					if p := guestNamed(fmt.Sprint("g", i)); v.Tested(p, "h2") && v.LastTest(p, "h2").Why != "" {
						obstacles++
					}
				}
			})
			time.Sleep(time.Second)
			if h.count.Load() != c.starts || obstacles != c.obstacles {
				t.Errorf("%s: got %d test starts and %d obstacles, want %d and %d",
					name, h.count.Load(), obstacles, c.starts, c.obstacles)
			}
		})
	}
}

func TestExplainSharesItsTestStartWithTheLeader(t *testing.T) {
	w := testedWorld(t, core.Buffer, "h3")
	var e core.Explanation
	check.Must(t, w.client("h2").Do(t.Context(), http.MethodGet, "/v1/protections/web1/explain", nil, &e))
	if current, last := w.leaderKnows("h3"); !current || !last.Refused || !strings.Contains(fmt.Sprint(e.Unfit), last.Why) {
		t.Errorf("got the unsuitable hosts %v, and %+v for the leader, want the same refusal", e.Unfit, last)
	}
}

func TestMoveNeedsAnAnswerToItsTestStart(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.nodes["h5"].server.Host.Assess = func(_ context.Context, g apiv1.GuestNeeds) (finding.List, error) {
		if g.Try {
			return nil, errTimeout
		}
		return nil, nil
	}
	_, err := w.client("h1").Failover(t.Context(), "g0", apiv1.FailoverRequest{To: "h5"}, false)
	wantError(t, err, apiv1.CodeFailed, 1, "cannot tell whether a host can take g0", "h5 could not be checked")
}

func TestSlowTestStartDelaysARequestInsteadOfFailingIt(t *testing.T) {
	for name, request := range map[string]func(context.Context, *Server, core.Protection) error{
		"check": func(ctx context.Context, s *Server, _ core.Protection) error {
			_, err := s.checkGuest(ctx, apiv1.ProtectRequest{Domain: "new"}, false)
			return err
		},
		"mode": func(ctx context.Context, s *Server, p core.Protection) error {
			return s.mayChangeMode(ctx, p, core.ModeRestart)
		},
		"solo": func(ctx context.Context, s *Server, p core.Protection) error { return s.MayGiveUpReplica(ctx, p) },
	} {
		t.Run(name, func(t *testing.T) {
			w := testedWorld(t, core.Buffer)
			impatient, stopWaiting := context.WithCancel(t.Context())
			defer stopWaiting()
			finished := make(chan struct{})
			for _, n := range w.nodes {
				n.server.Host.Assess = func(_ context.Context, g apiv1.GuestNeeds) (finding.List, error) {
					if g.Try {
						stopWaiting()
						select {
						case <-finished:
						case <-t.Context().Done():
						}
					}
					return nil, nil
				}
			}
			s, p := w.nodes["h1"].server, w.agreed.Protections["web1"]
			err := request(impatient, s, p)
			close(finished)
			if apiv1.DetailOf(err) != apiv1.DetailBusy {
				t.Errorf("got %v, want an error after which the client repeats the request", err)
			}
			check.Must(t, request(t.Context(), s, p))
		})
	}
}

func TestGuestWithoutAReplicaToLoseIsNotTestStarted(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"still syncing":      func(p *core.Protection) { p.Phase = core.Syncing },
		"a network function": func(p *core.Protection) { p.Function = true },
	} {
		w := testedWorld(t, core.Buffer, "h3", "h4")
		w.setGuest("web1", change)
		s, p := w.nodes["h1"].server, w.agreed.Protections["web1"]
		err, rows := s.mayChangeMode(t.Context(), p, core.ModeRestart), s.nextReplicaRows(t.Context(), w.agreed, p)
		if _, last := w.leaderKnows("h3"); err != nil || len(rows) > 0 || last.Refused {
			t.Errorf("%s: got %v, the rows %v and %+v, want no test start", name, err, rows, last)
		}
	}
}

func TestProtectMakesNoTestStart(t *testing.T) {
	w := testedWorld(t, core.Buffer, "h2", "h3", "h4")
	check.Must(t, post(t, w.client("h1"), "/v1/protections", apiv1.ProtectRequest{Domain: "new"}, nil))
}

func TestCheckOfAnotherModeReportsAFailedTestStartOnce(t *testing.T) {
	w := testedWorld(t, core.Buffer, "h3", "h4")
	got, err := w.nodes["h1"].server.checkGuest(t.Context(), apiv1.ProtectRequest{Domain: "web1", Mode: core.ModeRestart}, false)
	if text := fmt.Sprint(got); err != nil || !strings.Contains(text, "expired") || strings.Contains(text, "its next replica") {
		t.Errorf("got %s and %v, want the refusal of the mode, and no warning about the present one", text, err)
	}
}

func TestInquiryReusesOnlySuccessfulTestStarts(t *testing.T) {
	for _, before := range []error{nil, errExpired} {
		w := testedWorld(t, core.Buffer)
		w.nodes["h3"].agent.trial = before
		s, p := w.nodes["h1"].server, w.agreed.Protections["web1"]
		result := s.Candidates.Test(t.Context(), w.agreed, p, "h3")
		for _, reuse := range []bool{false, true} {
			q := s.inquiryAbout(w.agreed, p)
			q.reuseProofs, q.verdicts[question{"web1", "h3"}] = reuse, verdict{kind: suitable}
			q.verdicts[question{"web1", "h4"}] = hasReplica
			v := q.withTests(w.view())
			v.Tested(p, "h3")
			v.Tested(p, "h4")
			repeated, want := q.wanted[question{"web1", "h3"}], !reuse || before != nil
			if repeated != want || q.wanted[question{"web1", "h4"}] || v.LastTest(p, "h3") != result {
				t.Errorf("after %v, reuse = %t: got the test starts %v and the last result %+v, want h3 repeated: %t",
					before, reuse, q.wanted, v.LastTest(p, "h3"), want)
			}
		}
	}
}

func TestUnfinishedTestStartMattersOnlyWithoutAnotherHost(t *testing.T) {
	for _, unfinished := range []core.TestResult{{Why: "slow", Pending: true}, {Why: "no route"}} {
		for _, onH4 := range []error{nil, errExpired} {
			w := testedWorld(t, core.Buffer)
			w.nodes["h4"].agent.trial = onH4
			p := w.agreed.Protections["web1"]
			q := w.nodes["h1"].server.inquiryAbout(w.agreed, p)
			q.verdicts[question{"web1", "h2"}], q.tests[question{"web1", "h3"}] = hasReplica, unfinished
			backup, _, err := q.chooseBackup(t.Context(), p, nil)
			found, busy := onH4 == nil, onH4 != nil && unfinished.Pending
			if (backup == "h4") != found || (err == nil) != found || (onlyBusy(err) != nil) != busy {
				t.Errorf("%+v on h3, %v on h4: got %q and %v, want h4: %t, busy: %t", unfinished, onH4, backup, err, found, busy)
			}
		}
	}
}

func TestStateWithoutAReplicaIsACopy(t *testing.T) {
	for disks, keeper := range map[bool]string{true: "h2", false: ""} {
		w := testedWorld(t, core.Buffer)
		w.setGuest("web1", func(p *core.Protection) { p.Disks = disks })
		s := w.nodes["h1"].server
		st, alone := s.withoutReplica(w.agreed.Protections["web1"], core.ModeRestart)
		for _, p := range []core.Protection{alone, st.Protections["web1"]} {
			if p.Phase != core.Solo || p.Backup != "" || p.Mode != core.ModeRestart || p.Keeper != keeper {
				t.Errorf("got %+v, want it solo in restart mode, with the keeper %q", p, keeper)
			}
		}
		if got := s.Cluster.State().Protections["web1"]; got.Backup != "h2" {
			t.Errorf("got %+v in the cluster's state, want it unchanged", got)
		}
	}
}
