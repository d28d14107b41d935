package status

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// outage has the unreachable hosts h2 to h5.
func outage() (s *apiv1.Status, add func(name, host string, phase core.Phase) *apiv1.ProtectionStatus) {
	s = &apiv1.Status{Node: "h1", Leader: "h1", Index: 1}
	for i, state := range []string{"alive", "silent", "silent", "silent", "silent"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: fmt.Sprint("h", i+1)}, State: state})
	}
	return s, func(name, host string, phase core.Phase) *apiv1.ProtectionStatus {
		var p apiv1.ProtectionStatus
		p.Domain, p.Primary, p.Phase = name, host, phase
		s.Protections = append(s.Protections, p)
		return &s.Protections[len(s.Protections)-1]
	}
}

func overviewOf(s *apiv1.Status) []string {
	var out strings.Builder
	showOverview(&out, statusResult{Status: commandtest.WithProblems(*s)}, false)
	return strings.Split(strings.TrimSpace(out.String()), "\n")
}

func TestOverviewOpensWithTheGuestsThatAreDown(t *testing.T) {
	s, add := outage()
	for i := range 30 {
		add(fmt.Sprintf("a%02d", i), "h1", core.Solo)
		add(fmt.Sprintf("b%02d", i), "h2", core.Off)
	}
	add("v", "h2", core.Lost)
	add("w", "h2", core.Protected).Waiting = "both of its hosts are down"
	add("x", "h2", core.Syncing)
	add("y", "h1", core.Off).Refused = map[string]string{"h1": "its disk is missing"}
	add("z", "h1", core.Recovering)

	lines := overviewOf(s)
	for i, want := range map[int]string{
		0: "warning: 4 guests are down (1 lost, 1 waiting, 1 failed to start, 1 recovering); x may be down (on an",
		1: "warning: h2 is unreachable; check the host and its network; if it cannot be repaired, see " +
			`"Replace a host" in docs/recipes.md; 3 similar messages concern h3, h4, h5`,
		3: "v ", 4: "w ", 5: "y ", 6: "z ", 7: "x ", 8: "a00 ", 68: "v is lost",
		73: "a00 is solo; if this persists, run hamgr explain a00; 29 similar messages concern a01, a02,",
	} {
		if !strings.HasPrefix(lines[i], want) {
			t.Errorf("line %d: got %q, want %q", i, lines[i], want)
		}
	}
	if rest := lines[74:]; len(rest) > 2 || !strings.Contains(strings.Join(rest, ""), "similar messages concern b0") {
		t.Errorf("got %q, want the guests that are off to share a line", rest)
	}
}

// nodeInOutage has the running guest a, the guest x that may be down, and y and z that are down.
func nodeInOutage(t *testing.T) (*commandtest.Node, *apiv1.Status) {
	s, add := outage()
	s.Nodes[1].LastHeardMS = new(time.Hour.Milliseconds())
	add("a", "h1", core.Solo)
	add("x", "h2", core.Protected)
	add("y", "h2", core.Protected).Waiting = "both of its hosts are down"
	add("z", "h3", core.Lost).Reason = "no heartbeat from h3"
	for i := range s.Protections {
		s.Protections[i].Since = time.Now().Add(-3 * time.Hour)
	}
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{s}
	return n, s
}

// wantOutput checks that a command's standard output matches a pattern from its first line, and lacks some texts.
func wantOutput(t *testing.T, n *commandtest.Node, line, pattern string, absent ...string) {
	t.Helper()
	_, out, _ := n.Hamgr(t, strings.Fields(line)...)
	appears := func(text string) bool { return strings.Contains(out, text) }
	if !regexp.MustCompile("(?s)^"+pattern).MatchString(out) || slices.ContainsFunc(absent, appears) {
		t.Errorf("hamgr %s: got\n%s\nwant %q, without %q", line, out, pattern, absent)
	}
}

func TestTableShowsOutagesInsteadOfPhases(t *testing.T) {
	n, s := nodeInOutage(t)
	table := strings.Join(overviewOf(s), "\n")
	for _, row := range []string{
		`y .* down \(waiting\) +- +1h0m`, `z .* down \(lost\) +- +3h0m`,
		`x .* may be down \(on an unreachable host\) +- +1h0m`, `a .* solo +- +3h0m`,
	} {
		if !regexp.MustCompile("(?m)^" + row).MatchString(table) {
			t.Errorf("got\n%s\nwant a row %q", table, row)
		}
	}
	wantOutput(t, n, "status", `warning: 2 guests are down.*\ny [^\n]* protected [^\n]* waiting\nz [^\n]* lost [^\n]* down\n`+
		`x [^\n]* protected [^\n]* may-be-down\na [^\n]* solo [^\n]* -\ny: both`)
}

func TestDetailsOpenWithTheOutage(t *testing.T) {
	n, s := nodeInOutage(t)
	wantOutput(t, n, "status y", `warning: y is down \(waiting\)\n.*down \(waiting\), for 1h0m\d+s\nreason +both`)
	wantOutput(t, n, "status x", `warning: x may be down .*\nreason +h1 cannot reach h2\n`)
	wantOutput(t, n, "status z", `warning: z is down \(lost\).*\nphase +lost, for 3h0m`)
	lost, err := lastKnown(commandtest.WithProblems(*s), "z")
	var terminal strings.Builder
	if showDetails(&terminal, lost, *s, false); err != nil || !strings.Contains(terminal.String(), " down (lost), for") {
		t.Errorf("got %v and\n%s\nwant the outage as the phase on a terminal", err, &terminal)
	}
	s.Nodes[1].LastHeardMS = nil
	wantOutput(t, n, "status y", `.*\nphase +down \(waiting\)\n`)
	if asked := n.Count("GET /v1/guests/"); asked > 0 {
		t.Errorf("got %d requests for tuning hints, want none to a host that is down", asked)
	}
	wantOutput(t, n, "status a", `guest +a\n.*solo, for 3h0m`, "down")
}

func TestExplanationOpensWithTheOutage(t *testing.T) {
	n, s := nodeInOutage(t)
	for _, p := range s.Protections { // The forecast says that all of them keep running.
		n.Answers["GET /v1/protections/"+p.Domain+"/explain"] = []any{core.Explanation{
			Domain: p.Domain, Phase: p.Phase, Since: p.Since, Because: "asked by root",
			Next: "both of its hosts are down", IfDead: []core.Death{{Node: "h4", Outcome: "keeps running"}},
		}}
	}
	wantOutput(t, n, "explain y", `y has been down \(waiting\) for 1h0m\d+s\nNext step: both[^\n]*\n\nRecent events:\n$`)
	wantOutput(t, n, "explain z", `z has been down \(lost\) for 3h0m\d+s\nReason: no heartbeat from h3\n`, "keeps running")
	wantOutput(t, n, "explain x", `x may be down \(on an unreachable host\)\nReason: h1 cannot reach h2\n.*If a host fails`)
	wantOutput(t, n, "explain a", `a has been solo for 3h0m\d+s\nReason: asked by root\n.*keeps running\n\nRecent events:\n$`)
	wantOutput(t, n, "explain", `warning: 2 guests are down [^\n]*\nProblems:\n  y: both`)
	s.Nodes[1].LastHeardMS = nil
	wantOutput(t, n, "explain y", `y is down \(waiting\)\n`)

	n.Answers["GET /v1/protections/a/explain"] = []any{core.Explanation{Domain: "a", Phase: core.Solo, Because: "why", Stale: true}}
	wantOutput(t, n, "explain a", "a was last known to be solo\nReason: why\n", "If a host fails")
	if _, _, errOut := n.Hamgr(t, "explain", "a"); errOut != "" {
		t.Errorf("got %q, want no warning", errOut)
	}
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "nobody answers")}
	n.Want(t, 0, "Next step", "cannot tell whether y is down: nobody answers", "explain", "y")
}

func TestCheckWarnsOfOutages(t *testing.T) {
	n, _ := nodeInOutage(t)
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{{Name: apiv1.GuestRow("y"), OK: true}}}
	n.Want(t, 0, "", "warning: y is down (waiting)\n", "check", "y")
	n.Want(t, 0, "", "warning: 2 guests are down", "check")
}

func TestNagiosExitCodes(t *testing.T) {
	n, s := nodeInOutage(t)
	n.Want(t, 1, "2 guests are down (1 lost, 1 waiting); x may be down", "", "status", "--check")
	n.Want(t, 2, "CRITICAL: 2 guests are down (1 lost, 1 waiting); x may be down", "", "status", "--nagios")
	n.Want(t, 2, "CRITICAL: y is down (waiting); ", "", "status", "y", "--check", "--nagios")
	n.Want(t, 2, `"state": "CRITICAL"`, "", "status", "z", "--nagios", "-o", "json")
	n.Want(t, 3, "UNKNOWN: x may be down", "", "status", "x", "--nagios")
	n.Want(t, 3, "UNKNOWN: nosuch is not protected", "", "status", "nosuch", "--nagios")
	s.Protections[0].Reason = "one|two"
	n.Want(t, 1, "WARNING: a is solo: one/two", "", "status", "a", "--nagios")
	for _, other := range []string{"--watch", "--all", "--wait"} {
		if code, _, errOut := n.Hamgr(t, "status", "--nagios", other); code == 0 || !strings.Contains(errOut, "together") {
			t.Errorf("%s: got exit code %d and %q, want a refusal", other, code, errOut)
		}
	}

	healthy := commandtest.ThreeHosts(core.Protected, "h1", "h2")
	n.Answers["GET /v1/status"] = []any{healthy}
	n.Want(t, 0, "OK: healthy; protected guests: 1\n", "", "status", "--nagios")
	n.Want(t, 0, `"ok": true`, "", "status", "--nagios", "-o", "json")
	if code := run(t.Context(), []string{"status", "--nagios", "--url", n.URL}, closedPipe(), io.Discard); code != 3 {
		t.Errorf("got exit code %d without any output, want 3", code)
	}
	for _, unknown := range []func(*apiv1.Status){
		func(s *apiv1.Status) { s.Leader = "" },
		func(s *apiv1.Status) { s.Stale = &apiv1.Stale{Reason: "catching up"} },
		func(s *apiv1.Status) { s.Index = 0 },
	} {
		changed := healthy
		unknown(&changed)
		n.Answers["GET /v1/status"] = []any{changed}
		n.Want(t, 3, "UNKNOWN: ", "", "status", "--nagios")
	}
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "nobody\nanswers")}
	wantOutput(t, n, "status --nagios", `UNKNOWN: nobody[^\n]+answers\n$`)
	n.Want(t, 3, "", "", "status", "--nagios")
}

func closedPipe() io.Writer {
	r, w := io.Pipe()
	_ = r.Close()
	return w
}

func TestOverviewSaysWhyOutputIsBlocked(t *testing.T) {
	s, add := outage()
	add("a", "h1", core.Protected).Mode = core.Checkpoint
	add("b", "h1", core.Off)
	add("c", "h2", core.Off)
	s.Leader = ""
	got := strings.Join(overviewOf(s), "\n")
	for _, want := range []string{
		"warning: a may be down (output blocked)", "a: its output needs a lease", "hamgr release",
		"b is off and will be protected when it starts; if h1 fails,", "c is off and will be protected when it starts; if h2 stays down,",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
}

func TestDetailsOfAGuestThatIsOffOnADeadHost(t *testing.T) {
	s, add := outage()
	p := add("c", "h2", core.Off)
	var got strings.Builder
	if showDetails(&got, *p, *s, false); !strings.Contains(got.String(), "if h2 stays down") {
		t.Errorf("got\n%s\nwant advice for the dead host", &got)
	}
}
