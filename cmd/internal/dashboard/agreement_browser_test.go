package dashboard_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// The states of the first seeds are always compared. Those of the others are if they reach more of mustReach.
const firstSeeds, allSeeds = 24, 200

var mustReach = []string{
	"healthy cluster", "unhealthy cluster", "lost quorum", "read-only access",
	"guest down", "guest may-be-down", "guest off", "guest solo", "guest syncing", "guest at-risk", "guest degraded",
	"guest moving", "guest protected", "guest cut off from its replica",
	"host unreachable", "host daemon-down", "host faulty", "host stopping", "host draining", "host drained", "host up",
	"start", "-start", "move", "-move", "reboot", "-reboot", "stop", "-stop", "cancel", "unprotect", "-unprotect",
	"drain", "-drain", "undrain", "-undrain",
}

// TestViewsAgree draws cluster states, and has the real API server describe each. The dashboard in a browser, the
// commands in a terminal, the metrics and the API must show the same counts, conditions and possible actions.
func TestViewsAgree(t *testing.T) {
	c := newCluster(0)
	x := open(chromium(t), t, c, screen{width: 1440, height: 2400}, "")
	node := httptest.NewServer(c)
	defer node.Close()

	reached := map[string]int{}
	for seed := range uint64(allSeeds) {
		s, metrics := drawStatus(t, rand.New(rand.NewPCG(seed, 1)))
		kinds := kindsIn(s)
		isNew := func(kind string) bool { return reached[kind] == 0 && slices.Contains(mustReach, kind) }
		if seed >= firstSeeds && !slices.ContainsFunc(kinds, isNew) {
			continue
		}
		c.do(func() { c.real = serveStatus(s) })
		x.do(chromedp.Reload())
		x.until("the cluster is shown", `document.querySelector('.verdict') !== null`)

		want := viewOfAPI(s)
		compare(t, seed, "the dashboard", x.view(), want)
		compare(t, seed, "the metrics", viewOfMetrics(metrics), conditions(s))
		commands := viewOfCommands(t, node.URL)
		maps.DeleteFunc(want, func(fact, _ string) bool { return !shownByCommands.MatchString(fact) })
		for _, n := range s.Nodes {
			want["marks of "+n.Name] = marks(n.Verdict)
		}
		compare(t, seed, "the commands", commands, want)
		for _, kind := range kinds {
			reached[kind]++
		}
	}

	t.Logf("reached: %v", reached)
	for _, kind := range mustReach {
		if reached[kind] == 0 {
			t.Errorf("no state has reached %q", kind)
		}
	}
}

// view holds the facts that an operator can read, by their names.
type view map[string]string

var shownByCommands = regexp.MustCompile(`^(healthy|outage|count of |guest .* in the list)`)

func compare(t *testing.T, seed uint64, who string, got, want view) {
	t.Helper()
	facts := slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want)))
	slices.Sort(facts)
	for _, fact := range slices.Compact(facts) {
		if got[fact] != want[fact] {
			t.Errorf("seed %d: %s: got %q from %s, but %q from the API", seed, fact, got[fact], who, want[fact])
		}
	}
}

// drawn is a fixture whose hosts can be in any state.
type drawn struct {
	*fixture
	states map[string]string // as h1 sees the others
}

// draw returns a random cluster of five hosts, of which h1 to h3 are the managers.
func draw(r *rand.Rand) *drawn {
	s := &drawn{&fixture{cluster: newCluster(5).upgraded()}, map[string]string{}}
	s.now = time.Now()
	s.state.Managers = map[string]string{"h1": "", "h2": "", "h3": ""}
	host := func(i int) string { return fmt.Sprint("h", i%5+1) }
	for i := range 6 {
		primary := r.IntN(5)
		s.protect(fmt.Sprint("g", i), host(primary), host(primary+1+r.IntN(4)))
	}
	for range r.IntN(4) {
		s.change(fmt.Sprint("g", r.IntN(6)), guestChanges[r.IntN(len(guestChanges))])
	}
	for range r.IntN(4) {
		hostChanges[r.IntN(len(hostChanges))](s, host(1+r.IntN(4)))
	}

	if s.dead["h2"] && s.dead["h3"] {
		s.stale = &apiv1.Stale{Reason: "no leader: start h2 or h3", Needed: 1}
	}
	return s
}

// drawStatus returns the status and the metrics of a random cluster.
func drawStatus(t *testing.T, r *rand.Rand) (status apiv1.Status, metrics string) {
	s := draw(r)
	// The server would send requests to a host that is alive, so the state of those stays unknown until it has answered.
	live := map[string]api.NodeLiveness{}
	for name := range s.dead {
		live[name] = api.NodeLiveness{State: cmp.Or(s.states[name], "silent")}
	}
	server := api.Server{
		Node: "h1", Cluster: s.fixture, Host: hoststest.Local(), Network: s, Alarms: fixtureAlarms{}, View: s.view,
		Liveness: func() map[string]api.NodeLiveness { return maps.Clone(live) },
	}
	handler := server.Handler()
	check.Must(t, json.Unmarshal([]byte(fetch(handler, "/v1/status?local")), &status))
	for i, n := range status.Nodes {
		if !s.dead[n.Name] {
			status.Nodes[i].State = "alive"
		}
	}
	status.ReadOnly = r.IntN(8) == 0
	status.Assess()
	return status, strings.ReplaceAll(fetch(handler, "/metrics"), `condition="unknown"`, `condition="up"`)
}

var guestChanges = []func(*core.Protection){
	lose,
	func(p *core.Protection) {
		p.Phase, p.Backup, p.Spare = core.Lost, "", core.Spare{Node: p.Backup, Of: p.Since}
	},
	func(p *core.Protection) {
		p.Phase, p.Backup, p.Spare = core.Off, "", core.Spare{Node: p.Backup, Complete: p.Backup != ""}
	},
	func(p *core.Protection) { p.Phase, p.Backup = core.Solo, "" },
	func(p *core.Protection) { p.Phase, p.Backup = core.Recovering, "" },
	func(p *core.Protection) {
		if p.Phase == core.Protected {
			p.Phase = core.Syncing
		}
	},
	func(p *core.Protection) { p.Moving = p.Phase == core.Protected },
	func(p *core.Protection) { p.Degraded = "vda is full" },
	func(p *core.Protection) { p.Power = core.Power{Time: p.Since} },
}

var hostChanges = []func(s *drawn, host string){
	func(s *drawn, host string) { s.dead[host] = true },
	func(s *drawn, host string) { s.dead[host], s.states[host] = true, "process-down" },
	func(s *drawn, _ string) { s.dead["h2"], s.dead["h3"] = true, true },
	func(s *drawn, host string) { s.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: host}}) },
	func(s *drawn, host string) { // It is powered off before its drain is complete.
		s.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: host}})
		s.dead[host] = true
	},
	func(s *drawn, host string) {
		s.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: host, Leaving: true}})
	},
	func(s *drawn, host string) { // The drain is complete.
		s.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: host}})
		s.state.Protections = maps.Clone(s.state.Protections)
		maps.DeleteFunc(s.state.Protections, func(_ string, p core.Protection) bool {
			return p.Primary == host || p.Backup == host
		})
	},
	func(s *drawn, host string) { s.breakPart(host, core.StoragePart) },
	func(s *drawn, host string) { s.breakPart(host, core.NetworkPart) },
}

// breakPart fails a part that all guests of a host use.
func (s *drawn) breakPart(host string, kind core.PartKind) {
	part := core.Part{Kind: kind, Name: "part", Device: "dev0", Health: core.HealthFailed, Cause: "it broke"}
	for _, p := range s.sorted() {
		if p.Primary == host {
			part.Guests = append(part.Guests, p.Domain)
		}
	}
	s.state.Parts = map[string][]core.PartRecord{host: {{Part: part}}}
}

// serveStatus answers with one status, and with null to the questions that the test does not compare.
func serveStatus(s apiv1.Status) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		health, _ := s.Health("")
		reply(w, map[string]any{"/v1/status": s, "/v1/nodes": s.Nodes, "/v1/health": health}[r.URL.Path], nil)
	}
}

// buttons lists the actions in JSON in the order of the page. Those that are not possible have a minus sign.
func buttons(actions any) (list []string) {
	var offered map[string]*struct{ Possible bool }
	text, _ := json.Marshal(actions)
	json.Unmarshal(text, &offered)
	if stale := offered["start_stale"]; stale != nil && stale.Possible { // It shares the button.
		offered["start"] = stale
	}
	for _, name := range []string{"start", "move", "reboot", "stop", "cancel", "unprotect", "drain", "undrain"} {
		if action := offered[name]; action != nil {
			list = append(list, map[bool]string{false: "-"}[action.Possible]+name)
		}
	}
	return list
}

func viewOfAPI(s apiv1.Status) view {
	v := view{"healthy": fmt.Sprint(s.Summary.Healthy), "outage": s.Summary.Outage}
	for condition, n := range s.Summary.Counts {
		if n > 0 {
			v["count of "+strings.ReplaceAll(string(condition), "-", " ")] = fmt.Sprint(n)
		}
	}
	for _, p := range s.Protections {
		name := "guest " + p.Domain
		v[name+" in the list"], v[name+" on its page"] = p.Verdict.Text, p.Verdict.Text
		v["tone of "+name] = string(p.Verdict.Tone)
		v["actions of "+name] = strings.Join(buttons(p.Actions), " ")
	}
	for _, n := range s.Nodes {
		name := "host " + n.Name
		v[name+" in the list"], v[name+" on its page"] = n.Verdict.Text, n.Verdict.Text
		v["tone of "+name] = string(n.Verdict.Tone)
		v["load of "+name] = fmt.Sprint(n.Verdict.Guests, " ", n.Verdict.Replicas)
		v["actions of "+name] = strings.Join(buttons(n.Actions), " ")
	}
	return v
}

// conditions returns the facts that the metrics have too.
func conditions(s apiv1.Status) view {
	v := view{}
	for condition, n := range s.Summary.Counts {
		v[fmt.Sprintf(`hamgr_guests{condition=%q}`, condition)] = fmt.Sprint(n)
	}
	for _, n := range s.Nodes {
		v[fmt.Sprintf(`hamgr_node_condition{condition=%q,node=%q}`, n.Verdict.Condition, n.Name)] = "1"
	}
	return v
}

func viewOfMetrics(text string) view {
	v := view{}
	for line := range strings.Lines(text) {
		if series, value, _ := strings.Cut(strings.TrimSpace(line), " "); strings.Contains(series, "{condition=") {
			v[series] = value
		}
	}
	return v
}

// readPage reads the overview, and then opens each guest and host. The page draws a view when the address changes.
const readPage = `(async () => {
	const all = (selector) => [...document.querySelectorAll(selector)];
	const text = (selector, parent = document) => parent.querySelector(selector)?.textContent ?? '';
	const v = {healthy: String(!document.title.includes('(!)')), outage: text('.outage').slice(0, -1)};
	for (const li of all('.counts li')) {
		const [, n, condition] = /(\d+) (.*)/.exec(li.textContent);
		v['count of ' + condition] = n;
	}
	if (all('.counts').length === 0 && all('.rows .guest').length > 0) v['count of protected'] = String(all('.rows .guest').length);
	const subjects = [];
	for (const li of all('.rows .guest, .heads .host')) {
		const [kind, tone] = li.classList;
		const name = kind + ' ' + text('a', li);
		v['tone of ' + name] = tone;
		v[name + ' in the list'] = text('.condition, .word', li).replace(/^leader$/, 'up');
		if (kind === 'host') v['load of ' + name] = text('.guests .figure', li) + ' ' + text('.replicas .figure', li);
		subjects.push([name, li.querySelector('a').hash]);
	}
	const visit = (hash) => new Promise((done) => {
		addEventListener('hashchange', done, {once: true});
		location.hash = hash;
	});
	for (const [name, hash] of subjects) {
		await visit(hash);
		v[name + ' on its page'] = text('.subject .condition');
		v['actions of ' + name] = ` + actions + `;
	}
	await visit('');
	return v;
})()`

func (x *tab) view() view {
	x.Helper()
	ctx, stop := context.WithTimeout(x.ctx, patience)
	defer stop()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[view](readPage, chromedp.EvalAwaitPromise))
	check.Must(x.T, err)
	return v
}

var (
	outageLine = regexp.MustCompile(`^warning: ((?:\d+ guests|g\d) (?:is|are|may be) down .*)`)
	columnGap  = regexp.MustCompile(`  +`)
)

// viewOfCommands reads what hamgr status and hamgr node list print in a terminal.
func viewOfCommands(t *testing.T, url string) view {
	hamgr := func(args ...string) (code int, out string) {
		out = commandtest.InTerminal(t, 2000, func(terminal io.Writer) {
			a := &command.App{Out: terminal, ErrOut: io.Discard}
			code = a.Run(t.Context(), a.Root(all.Commands), append(args, "--url", url))
		})
		return code, out
	}
	code, _ := hamgr("status", "--nagios")
	v := view{"healthy": fmt.Sprint(code == 0)}

	_, out := hamgr("status")
	if m := outageLine.FindStringSubmatch(out); m != nil {
		v["outage"] = m[1]
	}
	counts := map[string]int{}
	for guest, text := range column(out, "PHASE", `g\d`) {
		v["guest "+guest+" in the list"] = text
		condition, remark, _ := strings.Cut(strings.TrimSuffix(text, ")"), " (")
		if condition == "protected" && remark != "" {
			condition = remark
		}
		counts[condition]++
	}
	for condition, n := range counts {
		v["count of "+condition] = fmt.Sprint(n)
	}

	_, out = hamgr("node", "list")
	roles := column(out, "ROLE", `h\d`)
	for host, state := range column(out, "STATE", `h\d`) {
		shown := apiv1.HostVerdict{Down: state != "alive" && state != "unknown", Text: roles[host]}
		shown.Text = strings.Replace(shown.Text, "shutting down", "stopping", 1)
		if strings.Contains(shown.Text, "faulty") {
			shown.Faults = []string{shown.Text}
		}
		v["marks of "+host] = marks(shown)
	}
	return v
}

// marks reduces a host's condition to what hamgr node list shows, in words of its own.
func marks(v apiv1.HostVerdict) string {
	service := cmp.Or(regexp.MustCompile(`stopping`).FindString(v.Text), regexp.MustCompile(`drain\w+`).FindString(v.Text))
	return fmt.Sprintf("down: %t, faulty: %t, %s", v.Down, len(v.Faults) > 0, service)
}

// column returns one column of a table, for the rows whose first cell matches a pattern.
func column(out, heading, first string) map[string]string {
	cells, isRow, start := map[string]string{}, regexp.MustCompile(`^(`+first+`)  `), -1
	for line := range strings.SplitSeq(out, "\n") {
		if m := isRow.FindStringSubmatch(line); m != nil && start >= 0 {
			cells[m[1]] = columnGap.Split(line[start:], 2)[0]
		} else if start < 0 {
			start = strings.Index(line, heading)
		}
	}
	return cells
}

// kindsIn lists what occurs in a status, in the words of mustReach.
func kindsIn(s apiv1.Status) (kinds []string) {
	for kind, occurs := range map[string]bool{
		"healthy cluster": s.Summary.Healthy, "unhealthy cluster": !s.Summary.Healthy,
		"lost quorum": s.Leader == "", "read-only access": s.ReadOnly,
		"guest cut off from its replica": strings.Contains(s.Summary.Outage, "cut off"),
	} {
		if occurs {
			kinds = append(kinds, kind)
		}
	}
	for _, p := range s.Protections {
		kinds = append(append(kinds, "guest "+string(p.Verdict.Condition)), buttons(p.Actions)...)
	}
	for _, n := range s.Nodes {
		kinds = append(append(kinds, "host "+string(n.Verdict.Condition)), buttons(n.Actions)...)
	}
	return kinds
}
