package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// scriptedHosts are h1 to h4 without a network. Each answer takes a millisecond, unless delays says otherwise.
type scriptedHosts struct {
	needs   error
	answers map[string]error
	delays  map[string]time.Duration

	mu           sync.Mutex
	asked        []string
	active, most int
}

func (h *scriptedHosts) Needs(context.Context, core.State, core.Protection) (json.RawMessage, error) {
	return nil, h.needs
}

func (h *scriptedHosts) Assess(_ context.Context, n core.Node, _ json.RawMessage) (finding.List, error) {
	h.mu.Lock()
	h.asked, h.active, h.most = append(h.asked, n.Name), h.active+1, max(h.most, h.active+1)
	h.mu.Unlock()
	time.Sleep(max(time.Millisecond, h.delays[n.Name]))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.active--
	return nil, h.answers[n.Name]
}

func (h *scriptedHosts) askedHosts() string {
	return strings.Join(slices.Sorted(slices.Values(h.asked)), " ")
}

// inquiry is about any guest except "other". All run on h1.
func (h *scriptedHosts) inquiry(pinned string) *inquiry {
	st := core.State{Nodes: map[string]core.Node{}}
	for _, name := range []string{"h1", "h2", "h3", "h4"} {
		st.Nodes[name] = core.Node{Name: name}
	}
	s := &Server{Node: "h1", Candidates: cluster.NewCandidates(h), Liveness: func() map[string]NodeLiveness { return nil }}
	return s.newInquiry(st, func(name string) (p core.Protection, concerned bool) {
		p.Domain, p.Primary, p.Pinned = name, "h1", pinned
		return p, name != "other"
	})
}

func guestNamed(name string) core.Protection { return core.Protection{Order: core.Order{Domain: name}} }

func TestInquiryAsksEachCandidateAtMostOnce(t *testing.T) {
	refuses := map[string]error{"h2": errNoBridge}
	for name, c := range map[string]struct {
		hosts        *scriptedHosts
		pinned       string
		asked        string
		calculations int
		why          string
	}{
		"it is suitable":    {&scriptedHosts{}, "", "h2", 1, ""},
		"it refuses":        {&scriptedHosts{answers: refuses}, "", "h2 h3 h4", 2, "it lacks br0"},
		"it is pinned":      {&scriptedHosts{answers: refuses}, "h2", "h2", 2, "it lacks br0"},
		"another is pinned": {&scriptedHosts{answers: refuses}, "h3", "", 1, ""},
		"it is silent":      {&scriptedHosts{answers: map[string]error{"h2": errTimeout}}, "", "h2 h3 h4", 2, ""},
		"it is slow": {
			&scriptedHosts{answers: refuses, delays: map[string]time.Duration{"h2": 2 * slowAnswer}}, "", "h2 h3 h4", 2, "it lacks br0",
		},
		"the needs are unknown": {&scriptedHosts{needs: errors.New("no XML")}, "", "", 2, "cannot determine what web needs: no XML"},
	} {
		synctest.Test(t, func(t *testing.T) {
			calculations, why := 0, ""
			c.hosts.inquiry(c.pinned).settle(t.Context(), core.View{}, func(v core.View) {
				if calculations++; v.Pools != nil {
					t.Errorf("%s: got pools in a view that had none", name)
				}
				v.Unfit(guestNamed("other"), "h2")
				v.Unfit(guestNamed("web"), "h1")
				v.Unfit(guestNamed("web"), "h2")
				why, _ = v.Unfit(guestNamed("web"), "h2")
			})
			if got := c.hosts.askedHosts(); got != c.asked || calculations != c.calculations || why != c.why {
				t.Errorf("%s: got %q after %d calculations and questions to %q, want %q, %d and %q",
					name, why, calculations, got, c.why, c.calculations, c.asked)
			}
		})
	}
}

func TestLaterRefusalRepeatsNoQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &scriptedHosts{answers: map[string]error{"h3": errNoBridge}}
		q := h.inquiry("")
		q.ask(t.Context(), map[string][]string{"web": {"h2"}})
		q.ask(t.Context(), map[string][]string{"web": {"h3"}})
		if got := h.askedHosts(); got != "h2 h3 h4" {
			t.Errorf("got questions to %q, want one to each candidate", got)
		}
	})
}

func TestInquiryAsksAboutFewGuestsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, chosen := &scriptedHosts{}, map[string][]string{}
		for i := range 3 * guestsAtOnce {
			chosen[fmt.Sprint("g", i)] = []string{"h2"}
		}
		q := h.inquiry("")
		if q.ask(t.Context(), chosen); h.most != guestsAtOnce || len(q.verdicts) != len(chosen) {
			t.Errorf("got %d verdicts and %d questions at once, want %d and %d", len(q.verdicts), h.most, len(chosen), guestsAtOnce)
		}
	})
}

func TestOnlyAnAnswerIsARefusal(t *testing.T) {
	for err, want := range map[error]verdictKind{
		apiv1.Failure(apiv1.CodeUnreachable, "", "no route"): unanswered,
		errTimeout:               unanswered,
		context.DeadlineExceeded: unanswered,
		errNoBridge:              refused,
	} {
		if got := verdictOn(t.Context(), err).kind; got != want {
			t.Errorf("%v: got the verdict %d, want %d", err, got, want)
		}
	}
}

func TestPoolsAreReadOnceAndOnlyForGuestsThatUseThem(t *testing.T) {
	q, p := (&scriptedHosts{}).inquiry(""), guestNamed("web")
	p.Pools = map[string]uint64{"default": 1}
	q.refreshPools(p, "h2") // The pools cannot be read yet.

	q.Candidates.AskPools = func(n core.Node) []core.Pool { return []core.Pool{{Name: n.Name}} }
	q.refreshPools(guestNamed("diskless"), "h3")
	q.refreshPools(p, "h4")
	q.refreshPools(p, "h4")
	if len(q.pools) != 1 || len(q.pools["h4"]) != 1 {
		t.Errorf("got the pools %v, want only those of h4", q.pools)
	}
}

func TestHostThatRespondsCanTakeAReplicaWithoutHeartbeats(t *testing.T) {
	w := newAskedWorld(t, 0)
	w.nodes["h1"].server.View = func() core.View {
		return core.View{Dead: func(string) (bool, string) { return true, "" }}
	}
	p := guestNamed("new")
	p.Primary = "h1"
	if backup, why, err := w.nodes["h1"].server.bestBackup(t.Context(), w.agreed, p, nil); backup != "h2" || err != nil {
		t.Errorf("got %q, %q and %v, want h2", backup, why, err)
	}
}

func TestSilentHostsAreNeitherFullNorSuitable(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.only(errTimeout)
	s, p, now := w.nodes["h1"].server, guestNamed("new"), time.Now()
	p.Primary = "h1"
	_, err := s.backupAfter(t.Context(), w.agreed, p, nil)
	wantError(t, err, apiv1.CodeFailed, 1, "cannot tell whether a host can take new")

	why := s.mustStay(t.Context(), w.agreed, hostEvent{Report: core.Report{Host: "h2", Time: now}}, now)
	if !strings.Contains(why, "g0 would have no replica") || !strings.Contains(why, "could not be checked") {
		t.Errorf("got %q, want no automatic drain to hosts that have not responded", why)
	}
}

func TestCapacityIsRecalculatedOnlyAfterARefusal(t *testing.T) {
	w := newAskedWorld(t, 0)
	s, p, known := w.nodes["h1"].server, guestNamed("new"), []core.Shortage{{Node: "h1", Guests: []string{"new"}}}
	p.Primary = "h1"
	check.Must(t, s.checkCapacity(t.Context(), w.agreed, p, nil)) // A guest that is off has no backup host.
	w.wantQuestions(0)

	p.Backup = "h2"
	wantError(t, s.checkCapacity(t.Context(), w.agreed, p, known), apiv1.CodeNoRoom, 4, known[0].String())
	if got, want := nextBackups(w.agreed, w.view(), p), []string{"h3", "h4", "h5", "h6"}; !slices.Equal(got, want) {
		t.Errorf("got the next backup hosts %v, want %v", got, want)
	}
}

// setGuest changes a guest without a command.
func (w *world) setGuest(name string, change func(*core.Protection)) {
	w.set(func() {
		p := w.agreed.Protections[name]
		change(&p)
		w.agreed.Protections = maps.Clone(w.agreed.Protections)
		w.agreed.Protections[name] = p
	})
}

func TestPlanPreviewsOnlyGuestsThatRunAndLeave(t *testing.T) {
	for name, c := range map[string]struct {
		phase    core.Phase
		drained  string
		previews string
	}{
		"it leaves":             {core.Protected, "h1", "h2"},
		"its replica leaves":    {core.Protected, "h2", ""},
		"it has no replica yet": {core.Solo, "h1", "h1 h2"},
		"it is off":             {core.Off, "h1", ""},
		"it is lost":            {core.Lost, "h1", ""},
	} {
		w := newPlanWorld(t, core.Order{}, "web1")
		if c.phase != core.Protected {
			w.setGuest("web1", func(p *core.Protection) { p.Phase, p.Backup = c.phase, "" })
		}
		var previews []string
		w.nodes["h1"].server.Host.PreviewMove = func(_ context.Context, _, to string) (apiv1.MovePreview, error) {
			previews = append(previews, to)
			return apiv1.MovePreview{}, nil
		}
		_, err := w.nodes["h1"].server.predict(t.Context(), apiv1.Work{Drain: c.drained}, false)
		if got := strings.Join(previews, " "); err != nil || got != c.previews {
			t.Errorf("%s: got previews for %q and %v, want %q", name, got, err, c.previews)
		}
	}
}

func TestPlanAsksNothingAboutOtherGuests(t *testing.T) {
	w := newAskedWorld(t, 5)
	w.must(t, core.Command{Kind: core.GoSolo, Domain: "g4", Generation: 1}) // It competes for the hosts.
	w.plan(t, apiv1.Work{Drain: "h3"})
	if len(w.questions) == 0 || slices.ContainsFunc(w.questions, func(q question) bool { return q.guest == "g4" }) {
		t.Errorf("got the questions %v, want some, and none about g4", w.questions)
	}
}

func TestFailedPreviewMeansARebootOnlyInRestartMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &planning{st: core.State{Protections: map[string]core.Protection{}}, previews: map[string]preview{}}
		for i := range 2 * guestsAtOnce {
			p := guestNamed(fmt.Sprint("g", i))
			p.Primary, p.Disks, p.Mode = "h1", true, []core.Mode{core.Buffer, core.ModeRestart}[i%2]
			w.st.Protections[p.Domain] = p
		}
		s, h := &Server{Node: "h1"}, &scriptedHosts{answers: map[string]error{"g0": errTimeout, "g1": errTimeout}}
		s.Host.PreviewMove = func(ctx context.Context, name, _ string) (apiv1.MovePreview, error) {
			_, err := h.Assess(ctx, core.Node{Name: name}, nil)
			return apiv1.MovePreview{OwnImages: true}, err
		}
		s.preview(t.Context(), w, func(core.Protection) string { return "h2" })
		for name := range w.st.Protections {
			if got := w.previews[name]; !got.OwnImages || (got.Reboot != "") != (name == "g1") {
				t.Errorf("%s: got %+v, want a preview, and a reboot only for g1", name, got)
			}
		}
		if h.most != guestsAtOnce {
			t.Errorf("got %d requests at once, want %d", h.most, guestsAtOnce)
		}
	})
}

func (h *scriptedHosts) TestStart(context.Context, core.State, core.Protection, string) error {
	return nil
}
