package move

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// fakeSite is a cluster in which web starts after db, and mail is independent. Each guest has its own host. A stop or a
// start takes 10 s, and a guest is ready 10 s after its start.
type fakeSite struct {
	mu sync.Mutex
	apiv1.Status
	db, mail, web *apiv1.ProtectionStatus

	others   []apiv1.HostGuest
	ended    string                  // a guest that does not run, whatever its phase
	instead  map[string]func() error // replaces the next request for a guest
	began    time.Time
	requests []string // each guest, and the time of its request in steps of 5 s
	looks    int
}

func newFakeSite(phase core.Phase) *fakeSite {
	s := &fakeSite{Status: apiv1.Status{Leader: "h1", Index: 9}, began: time.Now(), instead: map[string]func() error{}}
	for i, name := range []string{"db", "mail", "web"} {
		var p apiv1.ProtectionStatus
		p.Domain, p.Primary, p.Phase = name, fmt.Sprint("h", i+1), phase
		s.Protections = append(s.Protections, p)
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: p.Primary, RunID: "run"}, State: "alive"})
	}
	s.db, s.mail, s.web = &s.Protections[0], &s.Protections[1], &s.Protections[2]
	s.web.After = []string{"db", "unprotected"}
	return s
}

func (s *fakeSite) after(seconds time.Duration, change func()) {
	time.AfterFunc(seconds*time.Second, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		change()
	})
}

func (s *fakeSite) do(_ context.Context, _, path string, in, out any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch out := out.(type) {
	case *apiv1.Status:
		s.looks++
		*out = s.Status
		out.Protections, out.Nodes = slices.Clone(s.Protections), slices.Clone(s.Nodes)
	case *[]apiv1.ScaleGroup:
		*out = []apiv1.ScaleGroup{{Members: []apiv1.ScaleMember{{ScaleMember: core.ScaleMember{Domain: "mail"}}}}}
	case *[]apiv1.HostGuest:
		*out = slices.Clone(s.others)
		for _, p := range s.Protections {
			running := !isDown(p) && p.Domain != s.ended
			*out = append(*out, apiv1.HostGuest{Domain: p.Domain, Node: p.Primary, Protected: true, Running: running})
		}
	case *core.Protection:
		name := strings.Split(path, "/")[3]
		p := map[string]*apiv1.ProtectionStatus{"db": s.db, "mail": s.mail, "web": s.web}[name]
		s.requests = append(s.requests, fmt.Sprint(name, "@", time.Since(s.began).Truncate(5*time.Second).Seconds()))
		defer func() { *out = p.Protection }()
		if f := s.instead[name]; f != nil {
			delete(s.instead, name)
			return f()
		}
		switch in {
		case apiv1.PowerRequest{}:
			s.after(10, func() { p.Phase = core.Off })
		case apiv1.FailoverRequest{To: p.Primary}:
			p.Phase = core.Recovering
			s.after(10, func() { p.Phase = core.Solo })
			s.after(20, func() { p.ReadyIn = "run" })
		default:
			return fmt.Errorf("unexpected request %+v", in)
		}
	}
	return nil
}

type siteCase struct {
	prepare           func(*fakeSite)
	requests, results string // the results are in the order of the output
	says              string
}

func (c siteCase) check(t *testing.T, phase core.Phase) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSite(phase)
		s.mu.Lock()
		c.prepare(s)
		s.mu.Unlock()
		var out, errOut strings.Builder
		a := &app{&command.App{Out: &out, ErrOut: &errOut, Format: "json"}}
		err := (&powerAll{app: a, do: s.do, stops: phase != core.Off, timeout: time.Minute}).run(t.Context())
		fmt.Fprintln(&errOut, err, "after", time.Since(s.began).Truncate(5*time.Second))

		var outcomes []guestOutcome
		var results []string
		json.Unmarshal([]byte(out.String()), &outcomes)
		for _, o := range outcomes {
			results = append(results, o.Result)
		}
		slices.Sort(s.requests)
		if got := strings.Join(s.requests, " "); got != c.requests {
			t.Errorf("got the requests %q, want %q", got, c.requests)
		}
		fails := c.results == "" || strings.Contains(c.results, "failed")
		if got := strings.Join(results, " "); got != c.results || fails != (err != nil) {
			t.Errorf("got the results %q and %v, want %q", got, err, c.results)
		}
		if strings.Count(errOut.String(), c.says) != 1 {
			t.Errorf("got\n%swant %q once", &errOut, c.says)
		}
		if most := 10 + int(time.Since(s.began)/(2*command.PollInterval)); s.looks > most {
			t.Errorf("got %d requests for the status, want at most %d", s.looks, most)
		}
	})
}

func TestStopAll(t *testing.T) {
	const usual, stopped, webFailed = "db@10 mail@0 web@0", "stopped stopped stopped", "failed stopped stopped"
	for name, c := range map[string]siteCase{
		"in reverse order": {func(*fakeSite) {}, usual, stopped, "db: stopping on h1\n"},
		"off or lost": {func(s *fakeSite) { s.web.Phase, s.mail.Phase = core.Off, core.Lost },
			"db@0", "already-stopped already-stopped stopped", "web: already-stopped"},
		"off on a host that is down": {func(s *fakeSite) { s.web.Phase, s.web.Booted, s.Nodes[2].State = core.Off, true, "" },
			"db@0 mail@0", "already-stopped stopped stopped", "db: stopped"},
		"running on a host that is down": {func(s *fakeSite) { s.Nodes[2].State = "silent" },
			"db@15 mail@0", webFailed, `"message":"web may still be running`},
		"failing over": {func(s *fakeSite) {
			s.Nodes[2].State = "silent"
			s.after(5, func() { s.web.Primary, s.web.Phase = "h1", core.Recovering })
			s.after(30, func() { s.web.Phase = core.Solo })
		}, "db@40 mail@0 web@30", stopped, "web: stopping on h1"},
		"moving, and then an election": {func(s *fakeSite) {
			s.web.Moving = true
			s.after(20, func() { s.Leader = "" })
			s.after(30, func() { s.web.Moving, s.Leader = false, "h2" })
		}, "db@40 mail@0 web@30", stopped, "waiting for the cluster"},
		"about to start": {func(s *fakeSite) {
			s.web.Phase, s.web.Booted = core.Off, true
			s.after(5, func() { s.web.Phase, s.web.Booted = core.Solo, false })
		}, "db@15 mail@0 web@5", stopped, "web: waiting until it has started"},
		"ignoring the request": {func(s *fakeSite) { s.instead["web"] = func() error { return nil } },
			"db@60 mail@0 web@0", webFailed, "web did not stop within 1m0s"},
		"refused": {func(s *fakeSite) { s.instead["web"] = func() error { return errors.New("it is transient") } },
			"db@0 mail@0 web@0", webFailed, `"message":"web: it is transient`},
		"refused for a moment": {func(s *fakeSite) {
			s.instead["web"] = func() error { return apiv1.Failure(apiv1.CodeConflict, "", "moving") }
		}, usual + " web@0", stopped, "web: stopping"},
		"cancelled": {func(s *fakeSite) {
			s.instead["web"] = func() error { s.web.Power = core.Power{Time: time.Now(), Abandoned: "by ann"}; return nil }
		}, "db@0 mail@0 web@0", webFailed, "abandoned: by ann"},
		"crashing": {func(s *fakeSite) { s.after(5, func() { s.web.Phase = core.Lost }) },
			"db@5 mail@0 web@0", webFailed, "web is lost"},
		"without a leader": {func(s *fakeSite) { s.Leader = "" }, "", "", "no leader after 15s"},
		"without a state":  {func(s *fakeSite) { s.Index = 0 }, "", "", "has not loaded"},
		"with a cycle":     {func(s *fakeSite) { s.db.After = []string{"web"} }, "", "", "circular"},
		"beside other guests": {func(s *fakeSite) {
			s.ScaleGroups, s.db.Function, s.ended = []string{"group"}, true, "db"
			s.others = []apiv1.HostGuest{{Domain: "plain", Node: "h1", Running: true}, {Domain: "idle"}}
		}, "web@0", "stopped", "still running: plain on h1, mail on h2\n"},
		"with slow last writes": {func(s *fakeSite) {
			s.db.Spare.Node, s.web.Spare.Node = "h2", "h2"
			s.after(25, func() { s.db.Spare.Complete = true })
		}, usual, stopped, "last writes of these guests: web\n<nil> after 30s"},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, core.Protected) })
	}
}

func TestStartAll(t *testing.T) {
	const usual, started, dbFailed = "db@0 mail@0 web@20", "started started started", "failed started skipped"
	for name, c := range map[string]siteCase{
		"in order": {func(*fakeSite) {}, usual, started, "web: waiting for db to be ready"},
		"lost":     {func(s *fakeSite) { s.db.Phase = core.Lost }, usual, started, "db: starting on h1"},
		"never ready": {func(s *fakeSite) { s.db.Phase, s.db.ReadyIn, s.web.AfterLimit = core.Solo, "old", 2*time.Minute },
			"mail@0 web@120", "already-running started started", "no longer waiting for db after 2m0s"},
		"started by the cluster": {func(s *fakeSite) { s.after(15, func() { s.web.Phase = core.Solo }) },
			"db@0 mail@0", started, "web: started"},
		"with a phase from before the power cut": {func(s *fakeSite) {
			s.mail.Phase, s.ended = core.Protected, "mail"
			s.after(5, func() { s.ended = "" })
		}, "db@0 web@20", started, "mail: waiting for h2"},
		"still stopping": {func(s *fakeSite) {
			s.mail.Phase, s.mail.Power.Time = core.Protected, time.Now()
			s.after(5, func() { s.mail.Phase, s.mail.Power.Done = core.Off, true })
		}, "db@0 mail@5 web@20", started, "mail: started"},
		"on a host that is down": {func(s *fakeSite) {
			s.Nodes[0].State, s.db.Spare = "silent", core.Spare{Node: "h2", Complete: true}
		}, "mail@0", dbFailed, "if it stays down, run hamgr start db"},
		"failing": {func(s *fakeSite) { s.instead["db"] = func() error { s.db.Reason = "no bridge"; return nil } },
			"db@0 mail@0", dbFailed, "db is off: no bridge"},
		"started by the cluster while the leader was busy": {func(s *fakeSite) {
			s.instead["mail"] = func() error {
				s.mu.Unlock()
				time.Sleep(2 * obstacleGrace)
				s.mu.Lock()
				s.mail.Phase = core.Solo
				return apiv1.Failure(apiv1.CodeConflict, "", "mail is already running on h2")
			}
		}, usual, started, "mail: started"},
		"hanging": {func(s *fakeSite) {
			s.web.Phase, s.instead["db"] = core.Solo, func() error { s.db.Phase = core.Recovering; return nil }
		}, "db@0 mail@0", "failed started already-running", "db did not start within 1m0s"},
	} {
		t.Run(name, func(t *testing.T) { c.check(t, core.Off) })
	}
}

func TestInterruptedStopAllSendsNoMoreRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSite(core.Protected)
		ctx, cancel := context.WithCancel(t.Context())
		s.after(5, cancel)
		var out strings.Builder
		err := (&powerAll{app: &app{&command.App{Out: &out, ErrOut: &out}}, do: s.do, stops: true, timeout: time.Minute}).run(ctx)
		complains := strings.Contains(out.String(), "failed") || strings.Contains(out.String(), "for the cluster")
		if !errors.Is(err, context.Canceled) || len(s.requests) != 2 || complains {
			t.Errorf("got %v after %v, want an interruption before the turn of db\n%s", err, s.requests, &out)
		}
	})
}

func TestAllOnTheCommandLine(t *testing.T) {
	n := newNode(t)
	n.Want(t, 2, "", "but not both", "stop", "--all", "web1")
	n.Want(t, 2, "", "missing argument", "start")
	n.Want(t, 2, "", "cannot be combined", "stop", "--all", "--cancel")
	n.Want(t, 2, "", "cannot be combined", "stop", "--all", "--wait=false")
	n.Want(t, 2, "", "cannot be combined", "start", "--all", "--lose-newer-writes")

	running := commandtest.ThreeHosts(core.Solo, "h1", "")
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{}}
	n.Answers["GET /v1/status"] = []any{running, running, commandtest.ThreeHosts(core.Off, "h2", "")}
	n.Answers["POST /v1/protections/web1/stop"] = []any{core.Protection{}}
	n.Want(t, 0, "web1   h2    stopped", "web1: stopping on h1", "stop", "--all", "--force")
	if got := commandtest.Bodies(n.Asked); !slices.Equal(got, []string{`{"force":true}`}) {
		t.Errorf("got the requests %q, want one forced stop", got)
	}

	n.Answers["GET /v1/status"] = []any{commandtest.ThreeHosts(core.Recovering, "h1", "")}
	n.Want(t, 1, `"result": "failed"`, "did not start within 1ms", "start", "--all", "--timeout", "1ms", "-o", "json")
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Leader: "h1", Index: 9}}
	n.Want(t, 0, "No guests are protected.", "", "start", "-a")
	n.Want(t, 0, "[]", "", "stop", "-a", "-o", "json")
}

func TestShutdownDoesNotWaitForAHungDaemon(t *testing.T) {
	defer func(limit time.Duration) { shutdownRequestTimeout = limit }(shutdownRequestTimeout)
	shutdownRequestTimeout = time.Millisecond
	hung := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	t.Cleanup(hung.Close)
	ctx, cancel := context.WithTimeout(t.Context(), apiv1.CallTimeout/2)
	defer cancel()
	code := run(ctx, []string{"drain", "h1", "--until-restart", "--yes", "--url", hung.URL}, io.Discard, io.Discard)
	if code == 0 || ctx.Err() != nil {
		t.Errorf("got exit code %d and %v, want a failure before the client's own timeout", code, ctx.Err())
	}
}

func TestErrorNamesItsGuestOnce(t *testing.T) {
	for want, e := range map[string]apiv1.Error{
		"web is not running":     {Message: "web is not running"},
		"cannot stop web: busy":  {Message: "cannot stop web: busy", Subject: "web"},
		"web: web2 has its disk": {Message: "web2 has its disk"},
		"web: h1 is unreachable": {Message: "h1 is unreachable", Subject: "h1"},
	} {
		if got := (guestOutcome{Domain: "web", Error: &e}).describeError(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAllLimitsItsRequestsPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		sent := 0
		r := &powerAll{do: func(context.Context, string, string, any, any) error {
			mu.Lock()
			sent++
			mu.Unlock()
			time.Sleep(10 * time.Second)
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var all sync.WaitGroup
		for i := range 100 {
			var p apiv1.ProtectionStatus
			p.Primary = fmt.Sprint("h", i%2)
			all.Go(func() { _, _ = r.send(ctx, p, "/stop", nil) })
		}
		all.Wait()
		if want := 2 * 2 * requestsPerHost; sent != want {
			t.Errorf("got %d requests for two hosts in two rounds, want %d", sent, want)
		}
	})
}

func TestOnlyAProtectedCopyCountsAsRunning(t *testing.T) {
	v := siteView{guests: []apiv1.HostGuest{
		{Domain: "db", Protected: true, Running: true}, {Domain: "db", Protected: true},
		{Domain: "web", Protected: true}, {Domain: "web", Running: true},
	}}
	v.index()
	for name, want := range map[string]bool{"db": true, "web": false} {
		var p apiv1.ProtectionStatus
		if p.Domain = name; v.runs(p) != want {
			t.Errorf("%s runs: %t, want %t", name, !want, want)
		}
		if _, err := v.Guest(name); err == nil {
			t.Errorf("got a protection for %s from an empty status", name)
		}
	}
}

func TestEachObstacleGetsTheWholeGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lasts = obstacleGrace * 2 / 3
		s, conflict := newFakeSite(core.Protected), mayPass(apiv1.Failure(apiv1.CodeConflict, "", "moving"))
		err := (&powerAll{do: s.do}).poll(t.Context(), time.Hour, func(context.Context, siteView) (bool, error) {
			period := time.Since(s.began) / lasts
			if period%2 == 0 {
				return false, conflict
			}
			return period > 4, nil
		})
		if err != nil {
			t.Errorf("got %v after %v, want success after three short obstacles", err, time.Since(s.began))
		}
	})
}
