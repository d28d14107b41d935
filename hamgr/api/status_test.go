package api

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

func TestStatus(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2", "h3")
	protected(t, w)
	w.nodes["h1"].agent.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{"web1": {Epochs: 42, PauseP50: 1.5}} }
	w.set(func() { w.live["h3"] = "silent" })
	w.nodes["h2"].server.Liveness = func() map[string]NodeLiveness {
		return map[string]NodeLiveness{"h1": {State: alive, LastHeard: time.Now().Add(-30 * time.Millisecond)}, "h3": {State: "silent", LastHeard: time.Now().Add(-time.Minute)}}
	}
	s, err := w.client("h2").Status(t.Context())
	for limit := time.Now().Add(20 * time.Second); err == nil && s.Protections[0].Stats == nil && time.Now().Before(limit); { // a busy host may be late with them
		s, err = w.client("h2").Status(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if s.Node != "h2" || s.Leader != "h2" || s.Index != w.agreed.Index || len(s.Nodes) != 3 || len(s.Protections) != 1 {
		t.Fatalf("%+v", s)
	}
	if n := s.Nodes[1]; n.State != alive || !n.Leader || *n.LastHeardMS >= 60_000 {
		t.Errorf("itself: %+v", n)
	}
	if n := s.Nodes[2]; n.State != "silent" || n.Leader || *n.LastHeardMS < 60_000 {
		t.Errorf("h3: %+v", n)
	}
	if x := s.Protections[0].Stats; x == nil || x.Epochs != 42 {
		t.Errorf("stats %+v", x)
	}
	nodes, err := w.client("h3").Nodes(t.Context())
	if err != nil || len(nodes) != 3 || nodes[0].LastHeardMS != nil {
		t.Errorf("%+v, %v", nodes, err)
	}
}

// TestStatusDoesNotWait: a primary that hangs costs 300 ms, one that is silent nothing.
func TestStatusDoesNotWait(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2")
	protected(t, w)
	asked, hang := make(chan struct{}, 9), make(chan struct{})
	stuck := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/agent/stats" {
			asked <- struct{}{}
		}
		check.Receive(t, hang, "the test ends")
	}))
	defer stuck.Close()
	defer close(hang)
	w.nodes["h1"].http.URL = stuck.URL
	tries := 0
	for limit := time.Now().Add(20 * time.Second); len(asked) == 0; tries++ { // on a busy machine its time may be over before it has asked
		start := time.Now()
		s, err := w.client("h2").Status(t.Context())
		if took := time.Since(start); err != nil || s.Protections[0].Stats != nil || took < hosts.QuickTimeout || took > 10*hosts.QuickTimeout {
			t.Errorf("%+v, %v after %s", s, err, took)
		}
		if time.Now().After(limit) {
			t.Fatal("h1 was never asked")
		}
	}
	w.set(func() { w.live["h1"] = "silent" })
	if _, err := w.client("h2").Status(t.Context()); err != nil || len(asked) > tries {
		t.Errorf("%v, asked %d times by %d", err, len(asked), tries)
	}
}

func TestEvents(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	c := w.client("h1")
	all, err := c.Events(t.Context(), 0, 0)
	if err != nil || len(all) != 1 {
		t.Fatalf("%+v, %v", all, err)
	}
	last := all[0].Index
	if none, err := c.Events(t.Context(), last, 20*time.Millisecond); err != nil || none == nil || len(none) != 0 {
		t.Errorf("%+v, %v", none, err)
	}
	type result struct {
		list []core.Event
		err  error
	}
	done := make(chan result, 1)
	go func() {
		list, err := c.Events(t.Context(), last, time.Hour)
		done <- result{list, err}
	}()
	w.must(t, core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: "h2", ID: "2", Addr: "10.0.0.2"}})
	if r := check.Receive(t, done, "the events"); r.err != nil || len(r.list) != 1 || r.list[0].Node != "h2" {
		t.Errorf("%+v", r)
	}
}

func TestCheck(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	var got []apiv1.CheckResult
	check := func() { // GET carries no body
		if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/check", nil, &got); err != nil || len(got) != 3 {
			t.Fatalf("%+v, %v", got, err)
		}
	}
	if check(); !got[0].OK || got[0].Detail != "h1 leads" {
		t.Errorf("%+v", got)
	}
	w.set(func() { w.leader = "" })
	if check(); got[0].OK || got[0].Advice == "" {
		t.Errorf("%+v", got)
	}
}

// TestUnprotected: a guest that was shut down and started again is not forgotten until it is protected again.
func TestUnprotected(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	protected(t, w)
	told := func() int {
		t.Helper()
		s, err := w.client("h2").Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return len(s.Unprotected)
	}
	off := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	w.must(t, core.Command{Kind: core.Unprotect, Domain: "web1", Generation: 1, Time: off})
	if told() != 0 {
		t.Error("it does not run")
	}
	w.must(t, core.Command{Kind: core.RunsAgain, Domain: "web1", Generation: 1})
	if s, err := w.client("h2").Status(t.Context()); err != nil || len(s.Unprotected) != 1 || s.Unprotected[0] != (apiv1.Unprotected{Domain: "web1", Node: "h1", ShutDown: off}) {
		t.Errorf("%+v, %v", s.Unprotected, err)
	}
	w.must(t, core.Command{Kind: core.EndedAgain, Domain: "web1", Generation: 1})
	if told() != 0 {
		t.Error("it runs no more")
	}
	w.must(t, core.Command{Kind: core.RunsAgain, Domain: "web1", Generation: 1})
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}})
	if told() != 0 {
		t.Error("it is protected again")
	}
}

func TestMetrics(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	protected(t, w)
	w.nodes["h1"].agent.stats = func() map[string]apiv1.Stats {
		return map[string]apiv1.Stats{"web1": {Epochs: 42, PauseP99: 2, BytesSent: 1000, Dropped: 3, Stood: 25, OutputP99: 20}, "web2": {ReplicaDisk: 4096},
			"web3": {Steps: apiv1.CheckpointSteps{
				Batching: &apiv1.StepStats{Count: 1}, Saving: &apiv1.StepStats{Count: 2}, Commit: &apiv1.StepStats{Count: 3},
				Stopping: &apiv1.StepStats{Count: 5, TotalMS: 30, Buckets: map[float64]uint64{.005: 4}},
			}},
			"web4": {InputDropped: 1, InputMissing: 2, InputOverBudget: 4},
		}
	}
	w.nodes["h1"].server.DiskDir = t.TempDir()
	w.must(t, core.Command{Kind: core.Suspended, Domain: "web1", Generation: 1})
	w.must(t, core.Command{Kind: core.CopyFound, Domain: "web1", Generation: 1, Node: &core.Node{Name: "h2"}})
	w.must(t, core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: "h9", ID: "9", Addr: "10.0.0.9"}})
	w.set(func() { w.live["h2"] = "silent" })
	resp, err := check.Web.Get(w.nodes["h1"].http.URL + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	for _, line := range []string{
		"hamgr_leader 1", `hamgr_node_alive{node="h2"} 0`, `hamgr_epochs_total{domain="web1"} 42`,
		`hamgr_pause_seconds{domain="web1",quantile="0.99"} 0.002`, `hamgr_output_dropped_packets_total{domain="web1"} 3`,
		`hamgr_protection_info{backup="h2",domain="web1",phase="protected",primary="h1"} 1`, `hamgr_protection_generation{domain="web1"} 1`,
		`hamgr_protection_suspended{domain="web1"} 1`, `hamgr_protection_other_copies{domain="web1"} 1`,
		`hamgr_checkpoint_step_seconds_count{domain="web3",step="batching"} 1`,
		`hamgr_checkpoint_step_seconds_count{domain="web3",step="saving"} 2`,
		`hamgr_checkpoint_step_seconds_count{domain="web3",step="commit"} 3`,
		`hamgr_checkpoint_step_seconds_sum{domain="web3",step="stopping"} 0.03`,
		`hamgr_checkpoint_step_seconds_bucket{domain="web3",step="stopping",le="0.005"} 4`,
		`hamgr_input_lost_copies_total{domain="web4"} 7`,
		"hamgr_managers 2", "hamgr_managers_alive 1", `hamgr_node_drained{node="h9"} 0`, `hamgr_replica_disk_bytes{domain="web2"} 4096`,
		`hamgr_stopped_ratio{domain="web1"} 0.25`, `hamgr_output_delay_p99_seconds{domain="web1"} 0.02`, `hamgr_checkpoint_pause_p99_seconds{domain="web1"} 0.002`,
	} {
		if !strings.Contains(string(text), line+"\n") {
			t.Errorf("no %s in\n%s", line, text)
		}
	}
	if !regexp.MustCompile(`(?m)^hamgr_disk_dir_free_bytes [1-9]`).Match(text) {
		t.Errorf("nothing about disk_dir in\n%s", text)
	}
	if strings.Contains(string(text), `node_alive{node="h9"}`) {
		t.Errorf("h1 does not listen to h9, and calls it dead:\n%s", text)
	}
}

func TestClientErrors(t *testing.T) {
	_, err := client.NewClient("http://127.0.0.1:1", nil).Status(t.Context())
	wantError(t, err, apiv1.CodeUnreachable, 5, "cannot connect")
	_, err = client.NewSocketClient(filepath.Join(t.TempDir(), "none.sock")).Status(t.Context())
	wantError(t, err, apiv1.CodeUnreachable, 5, "none.sock")
	_, err = client.NewClient("http://[::1", nil).Status(t.Context())
	wantError(t, err, apiv1.CodeBadRequest, 2, "https://ADDRESS:PORT")

	for _, c := range []struct {
		answer http.HandlerFunc
		code   string
		exit   int
		words  string
	}{
		{func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, apiv1.CodeUnknown, 5, "no response"},
		{func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "who are you", http.StatusTeapot) }, apiv1.CodeFailed, 1, "who are you"},
		{func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("<html>")) }, apiv1.CodeFailed, 1, "invalid response"},
	} {
		srv := httptest.NewServer(c.answer)
		_, err := client.NewClient(srv.URL, nil).Status(t.Context())
		wantError(t, err, c.code, c.exit, c.words)
		srv.Close()
	}
}

// TestSocket also shows that no connection is left behind, and that the environment's
// proxy is not asked.
func TestSocket(t *testing.T) {
	t.Setenv("http_proxy", "http://127.0.0.1:1")
	w := newWorld(t, "h1", "h1", "h2")
	ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: w.nodes["h2"].http.Config.Handler}
	go srv.Serve(ln)
	defer srv.Close()
	c, before := client.NewSocketClient(ln.Addr().String()), openFiles(t)
	for range 20 {
		if _, err := c.Status(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := c.Propose(t.Context(), core.Command{Kind: "dance"}); !core.Refused(err) {
			t.Fatal(err)
		}
	}
	for end := time.Now().Add(5 * time.Second); openFiles(t) > before+4; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d files open, %d before", openFiles(t), before)
		}
	}
}

func openFiles(t *testing.T) int {
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// TestWhyAlone: the success of a failover is no reason for having no replica.
func TestWhyAlone(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	g := w.agreed.Protections["web1"].Generation
	w.must(t, core.Command{Kind: core.FailOver, Domain: "web1", Generation: g, Cause: "h1 is silent"})
	w.must(t, core.Command{Kind: core.Restored, Domain: "web1", Generation: g + 1, Cause: "restored epoch 7"})
	s, err := w.client("h2").Status(t.Context())
	if err != nil || len(s.Protections) != 1 || s.Protections[0].Phase != core.Solo || s.Protections[0].Reason != "h1 is silent" {
		t.Errorf("%+v, %v", s.Protections, err)
	}
}

func TestExplain(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	get := func(e *core.Explanation) error {
		return w.client("h1").Do(t.Context(), http.MethodGet, "/v1/protections/web1/explain", nil, e)
	}
	wantError(t, get(nil), apiv1.CodeNotFound, 3, "web1 is not protected")
	protected(t, w)
	var e core.Explanation
	if err := get(&e); err != nil || len(e.IfDead) != 3 || len(e.Events) != 2 || e.IfDead[0].Outcome != "continues on h2 with no data loss; then protected again on h3" {
		t.Fatalf("%+v, %v", e, err)
	}
	var hosts []core.HostDeath
	if err := w.client("h3").Do(t.Context(), http.MethodGet, "/v1/if-dead", nil, &hosts); err != nil || len(hosts) != 3 || len(hosts[2].Guests) != 0 || !reflect.DeepEqual(hosts[0].Guests,
		[]core.GuestDeath{{Domain: "web1", Outcome: "continues on h2 with no data loss; then protected again on h3", Backup: "h3", Survives: true,
			Brief: "continues on h2 with no data loss"}}) {
		t.Fatalf("%+v, %v", hosts, err)
	}
	w.nodes["h3"].agent.differs = []string{"lacks the hook qemu of h1"}
	if err := get(&e); err != nil || len(e.Differ) != 1 || e.Differ[0] != (core.Unfit{Node: "h3", Why: "lacks the hook qemu of h1"}) {
		t.Fatalf("h3 differs from h1: %+v, %v", e, err)
	}
	w.nodes["h2"].agent.differs = []string{"has a different address range of libvirt's network default than h1"}
	if err := get(&e); err != nil || len(e.Differ) != 2 || e.Differ[1].Node != "h2" {
		t.Fatalf("h2, which has the replica, differs from h1: %+v, %v", e, err)
	}
	w.nodes["h2"].agent.bridge = " drops what it does not drop on "
	if err := get(&e); err != nil || len(e.Differ) != 3 || e.Differ[2] != (core.Unfit{Node: "h2", Why: "br0 drops what it does not drop on h1"}) {
		t.Fatalf("the bridge of its backup: %+v, %v", e, err)
	}
	w.nodes["h3"].agent.trial = errors.New("QEMU has no SPICE")
	e = core.Explanation{}
	if err := get(&e); err != nil || e.IfDead[0].Outcome != "continues on h2 with no data loss; no other host could take a new replica" || len(e.Unfit) != 1 || e.Unfit[0].Why != "QEMU has no SPICE" {
		t.Fatalf("h3 cannot start a standby: %+v, %v", e, err)
	}
	w.nodes["h3"].agent.backup = errors.New("there is no bridge br0")
	if err := get(&e); err != nil || len(e.Unfit) != 1 || e.Unfit[0] != (core.Unfit{Node: "h3", Why: "there is no bridge br0"}) {
		t.Fatalf("h3 was asked again: %+v, %v", e, err)
	}
	w.set(func() { w.live["h2"] = silent })
	if st, err := w.client("h1").Status(t.Context()); err != nil || !strings.Contains(st.Warning, "2 of 3 managers alive") {
		t.Fatalf("one more may not fail: %+v, %v", st, err)
	}
	if err := get(&e); err != nil || !strings.HasPrefix(e.Next, "it needs attention: it is protected, but h2 is unreachable;") {
		t.Fatalf("the leader alone misses h2, and does nothing: %+v, %v", e, err)
	}
	w.set(func() { w.dead["h2"] = true })
	if err := get(&e); err != nil || e.Next != "continue without h2: h2 is dead" {
		t.Fatalf("a majority misses h2: %+v, %v", e, err)
	}
}

// TestLimitsAreTold: a forgotten vote is not well, though each guest is protected. Whoever is asked says so.
func TestLimitsAreTold(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: core.Order{Domain: "web1", UUID: "u", Mode: core.Buffer}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}})
	w.must(t, core.Command{Kind: core.Synced, Domain: "web1", Generation: 1})
	wants := func(asked, domain, want string) {
		t.Helper()
		var h apiv1.Health
		if err := get(t, w.client(asked), "/v1/health"+domain, &h); err != nil || h.OK != (want == "") || want != "" && h.Text != want || len(h.Missing) > 0 {
			t.Errorf("%s%s: %+v, %v", asked, domain, h, err)
		}
	}
	wants("h3", "", "")
	w.manage("h1")
	for _, asked := range []string{"h1", "h3"} {
		for _, domain := range []string{"", "?domain=web1"} {
			wants(asked, domain, "web1 would not survive the failure of h1: 0 of 1 managers would be alive (quorum 1); run hamgr manager auto to let the cluster choose other managers")
		}
	}
	w.manage("h1", "h2", "h3")
	w.must(t, core.Command{Kind: core.Drain, Node: &core.Node{Name: "h3"}})
	w.set(func() { w.live["h3"], w.dead["h3"] = silent, true })
	wants("h1", "", "web1 would not survive the failure of h1 or h2: 1 of 3 managers would be alive (quorum 2); start h3")

	const next = "it needs attention: it is protected, but it would not survive the failure of h1 or h2: " +
		"1 of 3 managers would be alive (quorum 2); start h3; if h3 cannot be repaired, replace it"
	var e core.Explanation
	if err := get(t, w.client("h2"), "/v1/protections/web1/explain", &e); err != nil || e.Next != next {
		t.Errorf("got the next step %q and %v, want %q", e.Next, err, next)
	}
}

func TestBothNetworksAreReported(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2", "h3")
	leader, want := w.nodes["h2"].server, apiv1.NetworkImpact{Survives: true, Outcome: "guests continue"}
	leader.NetworkImpact = func(context.Context) apiv1.NetworkImpact { return want }
	leader.PeerNetworks = func() map[string]PeerNetworks {
		return map[string]PeerNetworks{"h1": {Second: true, Detoured: true}}
	}
	var got apiv1.NetworkImpact
	check.Must(t, w.client("h3").Do(t.Context(), http.MethodGet, "/v1/if-network-fails", nil, &got))
	if got != want {
		t.Errorf("got %+v, want the leader's %+v", got, want)
	}

	metrics, registry := httptest.NewRecorder(), prometheus.NewRegistry()
	registry.MustRegister(&collector{s: leader})
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/", nil))
	for _, want := range []string{
		`hamgr_node_network_up{network="management",node="h1"} 0`, `hamgr_node_network_up{network="second",node="h1"} 1`,
		`hamgr_node_second_path_active{node="h1"} 1`,
	} {
		if !strings.Contains(metrics.Body.String(), want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
}

func TestStatusAndMetricsListParts(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2", "h3")
	w.set(func() {
		w.agreed.Managers = map[string]string{"h2": ""}
		w.agreed.Parts = map[string][]core.PartRecord{"h2": {
			{Part: core.Part{Kind: core.NetworkPart, Name: "br0", Device: "eth1", Health: core.HealthOK}},
			{Part: core.Part{Kind: core.StatePart, Name: "/var", Health: core.HealthFull}},
			{Part: core.Part{Kind: core.StoragePart, Name: "/a", Health: core.HealthFailed}},
			{Part: core.Part{Kind: core.StoragePart, Name: "/b", Health: core.HealthFailed}},
		}}
	})
	s, err := w.client("h2").Status(t.Context())
	check.Must(t, err)
	if got, want := s.Nodes[1].Faulty, []core.PartKind{core.StatePart, core.StoragePart}; !reflect.DeepEqual(got, want) {
		t.Errorf("got the faulty kinds %v, want %v", got, want)
	}

	metrics, registry := httptest.NewRecorder(), prometheus.NewRegistry()
	registry.MustRegister(&collector{s: w.nodes["h2"].server})
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, want := range []string{
		`hamgr_part_info{device="eth1",health="healthy",kind="network",node="h2",part="br0"} 1`,
		`hamgr_part_info{device="/var",health="full",kind="state",node="h2",part="/var"} 1`,
		"hamgr_managers_alive 0",
	} {
		if !strings.Contains(metrics.Body.String(), want) {
			t.Errorf("got the metrics\n%s\nwant %s", metrics.Body, want)
		}
	}
}

func TestHealthyStatusHasAnEmptyList(t *testing.T) {
	s, err := newSeedWorld(t).client("h1").Status(t.Context())
	check.Must(t, err)
	if len(s.Problems) > 0 {
		t.Fatalf("got %v, want a healthy cluster", s.Problems)
	}
	if s.Problems == nil {
		t.Error("got no list of problems, want an empty one")
	}
}
