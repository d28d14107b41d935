package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// askedWorld has the hosts h1 to h9, of which h1 leads, and records what they are asked about guests.
type askedWorld struct {
	*world
	t *testing.T

	asking    sync.Mutex
	questions []question
	started   []question // the test starts, which are not among the questions
	answer    func(ctx context.Context, q question) error
}

// newAskedWorld spreads guests of 1 GiB over the hosts, and runs the unprotected guest "new" on h1.
func newAskedWorld(t *testing.T, guests int) *askedWorld {
	was := slowAnswer
	t.Cleanup(func() { slowAnswer = was })
	slowAnswer = time.Hour

	names := strings.Fields("h1 h2 h3 h4 h5 h6 h7 h8 h9")
	w := &askedWorld{world: newWorld(t, "h1", names...), t: t}
	w.answer = func(context.Context, question) error { return nil }
	for name, n := range w.nodes {
		n.server.Host.Assess = func(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
			w.asking.Lock()
			if g.Try {
				w.started = append(w.started, question{g.Domain, name})
			} else {
				w.questions = append(w.questions, question{g.Domain, name})
			}
			w.asking.Unlock()
			return nil, w.answer(ctx, question{g.Domain, name})
		}
	}
	for i := range guests {
		name := fmt.Sprint("g", i)
		w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{
			Order: core.Order{Domain: name, UUID: name, Memory: 1 << 30, Mode: core.Buffer},
			Owner: core.Owner{Primary: names[i%9], Backup: names[(i+1)%9]},
		}})
		w.must(t, core.Command{Kind: core.Synced, Domain: name, Generation: 1})
	}
	info := running("new")
	info.Disks = true
	w.nodes["h1"].agent.domains["new"] = info
	return w
}

// free sets the free memory of each host, in MiB.
func (w *askedWorld) free(mib func(host string) uint64) {
	w.nodes["h1"].server.View = func() core.View {
		v := w.view()
		v.MemoryFree = map[string]uint64{}
		for host := range w.nodes {
			v.MemoryFree[host] = mib(host) << 20
		}
		return v
	}
}

// only makes all other hosts answer with err.
func (w *askedWorld) only(err error, hosts ...string) {
	w.answer = func(_ context.Context, q question) error {
		if slices.Contains(hosts, q.host) {
			return nil
		}
		return err
	}
}

func (w *askedWorld) protect(mode core.Mode) (apiv1.Protected, error) {
	return w.client("h1").Protect(w.t.Context(), apiv1.ProtectRequest{Domain: "new", Mode: mode}, true)
}

func (w *askedWorld) wantQuestions(want int) {
	w.t.Helper()
	w.asking.Lock()
	defer w.asking.Unlock()
	if len(w.questions) != want {
		w.t.Errorf("got %d questions, want %d: %v", len(w.questions), want, w.questions)
	}
}

var (
	errNoBridge = apiv1.Failure(apiv1.CodeRefused, "", "it lacks br0")
	errTimeout  = apiv1.Failure(apiv1.CodeUnknown, "", "no response from hamgr")
)

func TestProtectAsksOnlyTheLikelyHosts(t *testing.T) {
	for _, c := range []struct {
		mode      core.Mode
		freeMiB   uint64
		questions int
	}{
		{core.Buffer, 1 << 20, 1 + likelyHosts},
		{core.Buffer, 12000, 1 + (1+maxRivals)*likelyHosts}, // One host could not take all ten guests of another.
		{core.ModeRestart, 12000, 1 + likelyHosts},
	} {
		w := newAskedWorld(t, 45)
		w.free(func(string) uint64 { return c.freeMiB })
		_, err := w.protect(c.mode)
		check.Must(t, err)
		w.wantQuestions(c.questions)
	}
}

func TestOtherHostsAreAskedAfterARefusal(t *testing.T) {
	w := newAskedWorld(t, 0)
	w.only(errNoBridge, "h9")
	_, err := w.protect(core.Buffer)
	wantError(t, err, apiv1.CodeNoRoom, 4, "cannot run new: it lacks br0")
	w.wantQuestions(8 + 8) // for the replica, and for the next one

	w.only(errNoBridge, "h8", "h9")
	if got, err := w.protect(core.Buffer); err != nil || got.Backup != "h8" {
		t.Errorf("got the backup host %q and %v, want h8", got.Backup, err)
	}
}

// Only h3 can take the next replica of g0, and the new replica would fill it.
func TestCapacityConsidersRivals(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.free(func(string) uint64 { return 2000 })
	w.answer = func(_ context.Context, q question) error {
		if q.guest == "g0" && q.host != "h3" {
			return errNoBridge
		}
		return nil
	}
	_, err := w.protect(core.Buffer)
	wantError(t, err, apiv1.CodeNoRoom, 4, "cannot run g0: it lacks br0")
}

func TestRivalsAreTheLargestGuestsThatNeedMemory(t *testing.T) {
	st := core.State{Protections: map[string]core.Protection{}}
	add := func(name string, gib uint64, change func(*core.Protection)) {
		var p core.Protection
		p.Domain, p.Memory, p.Phase, p.Primary, p.Backup = name, gib<<30, core.Protected, name+"1", name+"2"
		change(&p)
		st.Protections[name] = p
	}
	add("small", 1, func(*core.Protection) {})
	add("large", 8, func(*core.Protection) {})
	add("beside", 1, func(p *core.Protection) { p.Primary = "large2" })
	add("replica-beside", 2, func(p *core.Protection) { p.Backup = "large1" })
	add("pinned", 9, func(p *core.Protection) { p.Pinned = p.Backup })
	add("restart", 9, func(p *core.Protection) { p.Mode = core.ModeRestart })
	add("solo", 9, func(p *core.Protection) { p.Phase = core.Solo })
	v := core.View{MemoryFree: map[string]uint64{"small2": 100 << 30, "next": 5 << 30}}
	var got []string
	for _, g := range rivals(st, v, st.Protections["small"], []string{"next", "unknown"}) {
		got = append(got, g.Domain)
	}
	if want := []string{"large", "replica-beside", "beside"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTimeoutIsNoRefusal(t *testing.T) {
	w := newAskedWorld(t, 9)
	w.only(errTimeout)
	_, err := w.protect(core.Buffer)
	wantError(t, err, apiv1.CodeFailed, 1, "cannot tell whether a host can take new", "could not be checked", "try again")
	_, err = w.client("h1").Failover(t.Context(), "g0", apiv1.FailoverRequest{To: "h5"}, false)
	wantError(t, err, apiv1.CodeFailed, 1, "cannot tell whether a host can take g0")
	for _, plan := range w.plan(t, apiv1.Work{Drain: "h3"}) {
		if plan.Stays+plan.NoReplica != "" {
			t.Errorf("got the plan %+v, want no objection", plan)
		}
	}

	w.only(errTimeout, "h7") // The other hosts may still have the capacity.
	if got, err := w.protect(core.Buffer); err != nil || got.Backup != "h7" {
		t.Errorf("got the backup host %q and %v, want h7", got.Backup, err)
	}
}

func TestSlowHostDoesNotUseUpTheTimeOfOthers(t *testing.T) {
	w := newAskedWorld(t, 0)
	slowAnswer = time.Millisecond
	other := make(chan struct{})
	w.answer = func(_ context.Context, q question) error {
		switch q.host {
		case "h2":
			check.Receive(t, other, "a question to another host")
			return errNoBridge
		case "h9":
			close(other)
			return nil
		}
		return errNoBridge
	}
	var p core.Protection
	p.Domain, p.Primary = "new", "h1"
	if backup, why, err := w.nodes["h1"].server.bestBackup(t.Context(), w.agreed, p, nil); backup != "h9" || err != nil {
		t.Errorf("got %q, %q and %v, want h9", backup, why, err)
	}
	w.wantQuestions(8)
}

func TestInquiryEndsWithItsTime(t *testing.T) {
	w := newAskedWorld(t, 0)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var p core.Protection
	p.Domain, p.Primary = "new", "h1"
	_, _, err := w.nodes["h1"].server.bestBackup(ctx, w.agreed, p, nil)
	wantError(t, err, apiv1.CodeFailed, 1, "there was no time to check it")
	if got := verdictOn(ctx, errors.New("interrupted")); got.kind != unanswered {
		t.Errorf("got %+v for an error after the time, want no refusal", got)
	}
}

func TestDrainPlanAsksOnlyTheChosenHosts(t *testing.T) {
	w := newAskedWorld(t, 45)
	plans := w.plan(t, apiv1.Work{Drain: "h3"})
	for _, plan := range plans {
		if !slices.Contains(w.questions, question{plan.Domain, plan.Backup}) {
			t.Errorf("the plan %+v relies on a host that was not asked", plan)
		}
	}
	if len(plans) != 10 || len(w.questions) > 2*len(plans) {
		t.Errorf("got %d plans from %d questions, want 10 from at most 20", len(plans), len(w.questions))
	}

	for _, started := range w.started {
		if !slices.ContainsFunc(plans, func(p core.GuestPlan) bool { return started == question{p.Domain, p.Backup} }) {
			t.Errorf("the plan does not need the test start %v", started)
		}
	}

	w.only(errNoBridge, "h9")
	for _, plan := range w.plan(t, apiv1.Work{Drain: "h3"}) {
		if plan.Backup != "h9" {
			t.Errorf("got the plan %+v, want the replica on h9", plan)
		}
	}
}

func TestInquiryUsesFreshPools(t *testing.T) {
	w := newAskedWorld(t, 0)
	s := w.nodes["h1"].server
	roomy := []core.Pool{{FileSystem: 1, Free: 1 << 40}}
	s.View = func() core.View {
		v := w.view()
		v.Pools = func(string) []core.Pool { return roomy }
		return v
	}
	var asked []string
	w.candidates.AskPools = func(n core.Node) []core.Pool {
		asked = append(asked, n.Name)
		return map[string][]core.Pool{"h2": {{FileSystem: 1}}}[n.Name] // h2 has filled up since its last report.
	}
	var p core.Protection
	p.Domain, p.Primary, p.Disks, p.Pools = "new", "h1", true, map[string]uint64{"default": 1 << 30}
	if backup, why, err := s.bestBackup(t.Context(), w.agreed, p, nil); backup != "h3" || err != nil {
		t.Errorf("got %q, %q and %v, want h3", backup, why, err)
	}
	if want := []string{"h1", "h2", "h3"}; !slices.Equal(asked, want) {
		t.Errorf("got the pools of %v, want those of %v once each", asked, want)
	}
}

func TestOverlappingQuestionsAskForPoolsOnce(t *testing.T) {
	w := newAskedWorld(t, 0)
	q := w.nodes["h1"].server.newInquiry(w.agreed, nil)
	var p core.Protection
	p.Pools = map[string]uint64{"default": 1 << 30}
	requests := 0
	w.candidates.AskPools = func(core.Node) []core.Pool {
		if requests++; requests == 1 {
			q.refreshPools(p, "h2") // Another guest's question arrives before the response.
		}
		return nil
	}
	q.refreshPools(p, "h2")
	if requests != 1 {
		t.Errorf("got %d requests for the pools, want 1", requests)
	}
}

func TestPlanAsksNoHostAboutALostGuest(t *testing.T) {
	for phase, want := range map[core.Phase]int{core.Off: 1, core.Lost: 0} {
		w := newAskedWorld(t, 1)
		w.setGuest("g0", func(p *core.Protection) { p.Phase = phase })
		_, err := w.nodes["h1"].server.predict(t.Context(), apiv1.Work{Move: "g0", To: "h3"}, false)
		check.Must(t, err)
		w.wantQuestions(want)
	}
}
