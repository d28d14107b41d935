package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func (h *fakeHosts) TestStart(context.Context, core.State, core.Protection, string) error { return nil }

var errExpired = apiv1.Failure(apiv1.CodeRefused, "", "the certificate has expired")

// testedHosts runs each test start until the test sends its result.
type testedHosts struct {
	*fakeHosts
	*Candidates
	state   core.State
	guest   core.Protection
	results chan error
}

func newTestedHosts() *testedHosts {
	h := &testedHosts{fakeHosts: newHosts(), results: make(chan error)}
	h.Candidates, h.guest.Domain = NewCandidates(h), "g1"
	h.state.Nodes = map[string]core.Node{"h2": {Name: "h2"}, "h3": {Name: "h3"}}
	return h
}

func (h *testedHosts) TestStart(ctx context.Context, _ core.State, _ core.Protection, host string) error {
	h.fakeHosts.mu.Lock()
	h.asked[host]++
	h.fakeHosts.mu.Unlock()
	select {
	case err := <-h.results:
		return err
	case <-ctx.Done():
		return errExpired // A local host reports an interruption as a refusal.
	}
}

func (h *testedHosts) starts(host string) int {
	h.fakeHosts.mu.Lock()
	defer h.fakeHosts.mu.Unlock()
	return h.asked[host]
}

func (h *testedHosts) view() core.View { return h.WithTests(core.View{Now: time.Now()}, h.state.Nodes) }

// finish has the leader test the guest on h2.
func (h *testedHosts) finish(t *testing.T, result error) {
	h.beginTest(t.Context(), h.state, h.guest, "h2")
	check.Send(t, h.results, result, "the end of a test start")
	synctest.Wait()
}

func TestSeriesOfFailedTestStartsKeepsItsBeginning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := newTestedHosts(), time.Now()
		for i, c := range []struct {
			result error
			want   time.Time
		}{{errExpired, began}, {errExpired, began}, {nil, time.Time{}}, {errExpired, began.Add(3 * provenFor)}} {
			h.finish(t, c.result)
			if got := h.view().LastTest(h.guest, "h2").FailingSince; !got.Equal(c.want) {
				t.Errorf("result %d: got %v, want %v", i, got, c.want)
			}
			time.Sleep(provenFor)
		}
	})
}

func TestHowLongATestStartCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		for i, c := range []struct {
			result  error
			seconds time.Duration
		}{
			{nil, 30}, {errExpired, 5}, {errExpired, 10}, {errors.New("no route"), 20}, {errExpired, 40},
			{errExpired, 60}, {nil, 30}, {errExpired, 5},
		} {
			h.finish(t, c.result)
			time.Sleep(c.seconds*time.Second - 1)
			h.beginTest(t.Context(), h.state, h.guest, "h2")
			before := h.view()
			time.Sleep(time.Nanosecond)
			if !before.Tested(h.guest, "h2") || h.view().Tested(h.guest, "h2") || h.starts("h2") != i+1 {
				t.Fatalf("result %d does not count for exactly %d s", i, c.seconds)
			}
			got := h.view().LastTest(h.guest, "h2")
			if (got.Why == "") != (c.result == nil) || got.Refused != errors.Is(c.result, errExpired) {
				t.Errorf("got %+v for %v", got, c.result)
			}
		}

		time.Sleep(2*maxUnfitFor + 1)
		if got := h.view().LastTest(h.guest, "h2"); got.Why != "" {
			t.Errorf("got %+v, want it forgotten", got)
		}
		h.guest.Domain = "g2"
		if h.finish(t, nil); len(h.tests) != 1 {
			t.Errorf("got %d results, want only that of g2", len(h.tests))
		}
	})
}

func TestWhatATestStartDoesNotProve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		h.finish(t, nil)
		for name, change := range map[string]func(*core.Protection){
			"another guest":   func(p *core.Protection) { p.UUID = "other" },
			"another mode":    func(p *core.Protection) { p.Mode = core.ModeRestart },
			"a later replica": func(p *core.Protection) { p.Generation++ },
		} {
			p := h.guest
			if change(&p); h.view().Tested(p, "h2") {
				t.Errorf("it counts for %s", name)
			}
		}
		if h.view().Tested(h.guest, "h3") {
			t.Error("it counts for another host")
		}

		earlier := h.view()
		time.Sleep(time.Nanosecond)
		go h.Test(t.Context(), h.state, h.guest, "h2")
		if synctest.Wait(); h.view().Tested(h.guest, "h2") {
			t.Error("it counts while it is being repeated")
		}
		check.Send(t, h.results, error(errExpired), "the end of a test start")
		if synctest.Wait(); !earlier.Tested(h.guest, "h2") || earlier.LastTest(h.guest, "h2").Why != "" {
			t.Error("an earlier view has changed")
		}
	})
}

func TestEachHostRunsOneTestStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		other := h.guest
		other.Domain = "g2"
		h.beginTest(t.Context(), h.state, other, "h2")
		h.beginTest(t.Context(), h.state, h.guest, "h2")
		got := make(chan core.TestResult)
		for range 2 {
			go func() { got <- h.Test(t.Context(), h.state, h.guest, "h2") }()
		}
		if synctest.Wait(); h.starts("h2") != 1 {
			t.Errorf("got %d test starts at once, want 1", h.starts("h2"))
		}
		check.Send(t, h.results, nil, "the end of a test start")
		check.Send(t, h.results, error(errExpired), "the end of a test start")
		if a, b := check.Receive(t, got, "a result"), check.Receive(t, got, "a result"); !a.Refused || !b.Refused || h.starts("h2") != 2 {
			t.Errorf("got %+v and %+v from %d test starts, want one refusal for both callers", a, b, h.starts("h2"))
		}
	})
}

func TestSlowTestStartIsNeitherRefusalNorProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := h.Test(ctx, h.state, h.guest, "h2"); got.Why == "" || got.Refused {
			t.Errorf("got %+v for a caller that stops waiting", got)
		}
		check.Send(t, h.results, nil, "the end of a test start")
		if synctest.Wait(); !h.view().Tested(h.guest, "h2") {
			t.Error("the late result is lost")
		}
		began := time.Now()
		if got := h.Test(t.Context(), h.state, h.guest, "h3"); got.Why == "" || got.Refused || time.Since(began) != time.Minute {
			t.Errorf("got %+v after %v for a host that hangs", got, time.Since(began))
		}
	})
}

func TestLeaderTestStartsBeforeADrainOnly(t *testing.T) {
	h := newTestedHosts()
	l := newLab(t, func(c *Config) { c.Candidates = h.Candidates })
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	l.protect("g1", "h1", "h2")
	l.must(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})
	l.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h2"}})
	l.lead(newSight("h1", "h2", "h3"))
	l.until("a test start", func() bool {
		h.Candidates.mu.Lock()
		defer h.Candidates.mu.Unlock()
		return h.testing["h3"] != nil
	})

	l.protect("g2", "h1", "")
	l.sees("h1", "a replica of g2 while g1 waits", func(s core.State) bool {
		return s.Protections["g2"].Backup == "h3" && s.Protections["g1"].Backup == "h2"
	})
	l.must(core.Command{Kind: core.Synced, Domain: "g2", Generation: l.hosts["h1"].State().Protections["g2"].Generation})
	check.Send(t, h.results, nil, "the end of a test start")
	l.sees("h1", "the next replica of g1", func(s core.State) bool { return s.Protections["g1"].Backup == "h3" })
}

func TestRunningTestStartAnswersOnlyForItsMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		h.beginTest(t.Context(), h.state, h.guest, "h2")
		during, changed := h.view(), h.guest
		changed.Mode = core.ModeRestart
		got := make(chan core.TestResult, 1)
		go func() { got <- h.Test(t.Context(), h.state, changed, "h2") }()
		synctest.Wait()
		check.Send(t, h.results, nil, "the end of the first test start")
		if synctest.Wait(); during.Tested(h.guest, "h2") {
			t.Error("an earlier view has changed")
		}
		check.Send(t, h.results, error(errExpired), "the end of the second test start")
		if result := check.Receive(t, got, "a result"); !result.Refused {
			t.Errorf("got %+v, want the refusal in restart mode", result)
		}
	})
}

func TestRequestThatHasEndedBeginsNoTestStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestedHosts()
		h.finish(t, errExpired)
		h.guest.Mode = core.ModeRestart
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		got := h.Test(ctx, h.state, h.guest, "h2")
		if synctest.Wait(); !got.Pending || h.starts("h2") != 1 {
			t.Errorf("got %+v after %d test starts, want neither a second one nor the other mode's refusal", got, h.starts("h2"))
		}
	})
}
