package command

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// threeHosts returns a status with the hosts h1 to h3 and the guest web1.
func threeHosts(phase core.Phase, primary, backup string) apiv1.Status {
	s := protection(phase, 1, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = primary, backup })
	for _, name := range []string{"h1", "h2", "h3"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}, State: "alive"})
	}
	return s
}

func TestMistypedNames(t *testing.T) {
	n := newNode(t)
	s := threeHosts(core.Protected, "h1", "h2")
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{Domain: "mail", Node: "h2", Running: true}}}
	n.Answers["GET /v1/events"] = []any{[]core.Event{{Kind: core.Unprotect, Domain: "deleted"}}}
	n.Answers["GET /v1/protections/wbe1/failovers"] = []any{[]apiv1.Failover{}}
	n.Answers["DELETE /v1/protections/wbe1"] = []any{apiv1.Failure(apiv1.CodeNotFound, "", "wbe1 is not protected")}
	for _, command := range []string{"status", "events", "move", "start", "trace", "unprotect"} {
		n.Want(t, 3, "", "hamgr: no guest named \"wbe1\"\n  did you mean web1?\n", command, "wbe1")
	}
	n.Want(t, 3, "", "did you mean mail?", "status", "mial")
	n.Want(t, 3, "", "mail is not protected\n  run hamgr protect mail", "status", "mail")
	n.Want(t, 3, "", "no host named \"hh2\"\n  did you mean h2?", "drain", "hh2")
	n.Want(t, 0, "TIME", "", "events", "mail")
	n.Want(t, 0, "deleted", "", "events", "deleted")

	s.Nodes[2].State = "silent"
	n.Want(t, 3, "", "no reachable host has a guest with that name (unreachable: h3)", "status", "db1")
}

func TestEventsSince(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "2d": 48 * time.Hour, "2026-03-10": 12 * time.Hour, "2026-03-10 08:00": 4 * time.Hour,
		"2026-03-10T08:00:00Z": 3 * time.Hour, "2026-03-10 11:00:00.000 CET": time.Hour,
	} {
		if got, err := parseSince(text, now); err != nil || now.Sub(got) != want {
			t.Errorf("%s: got %v, %v, want %v ago", text, got, err, want)
		}
	}
	n := newNode(t)
	n.Answers["GET /v1/events"] = []any{[]core.Event{
		{Domain: "old", Time: now.Add(-time.Hour)}, {Domain: "new", Time: now},
	}}
	_, out, _ := n.Hamgr(t, "events", "--since", now.Format(time.RFC3339))
	if strings.Contains(out, "old") || !strings.Contains(out, "new") {
		t.Errorf("got %q, want only the new event", out)
	}
	n.Want(t, 2, "", `invalid --since "-5m"`, "events", "--since=-5m")
}

func FuzzParseFlags(f *testing.F) {
	for _, seed := range []string{"2h", "7d", "2026-03-01 08:00", "10.0.0.1,https://h2", "::1", "http://["} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, sinceErr := parseSince(text, time.Unix(0, 0))
		urls, urlErr := parseURLs(text)
		for _, err := range []error{sinceErr, urlErr} {
			if err != nil && exitCode(err) != 2 {
				t.Errorf("got %v, want a usage error", err)
			}
		}
		if urlErr == nil && len(urls) == 0 {
			t.Error("got no URLs, want at least one")
		}
	})
}

func TestDrainWaitsForReplicas(t *testing.T) {
	quickLooks(t)
	n := newNode(t)
	before, solo := threeHosts(core.Protected, "h1", "h2"), threeHosts(core.Solo, "h2", "")
	syncing, done := threeHosts(core.Syncing, "h2", "h3"), threeHosts(core.Protected, "h2", "h3")
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["POST /v1/plan"] = []any{[]core.GuestPlan{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{
		{Domain: "build", Node: "h1", Running: true}, {Domain: "off", Node: "h1"}, {Domain: "far", Node: "h2", Running: true},
	}}

	n.Answers["GET /v1/status"] = []any{before}
	n.Want(t, 0, "Guests to move off h1: web1\n", "will stop if it shuts down: build\n", "drain", "h1", "--dry-run")
	if got := n.Count("POST /v1/nodes"); got != 0 {
		t.Errorf("dry run: got %d requests that change something, want 0", got)
	}

	n.Answers["GET /v1/status"] = []any{before, solo, syncing, apiv1.Failure(apiv1.CodeUnreachable, "", "busy"), done}
	code, out, errOut := n.Hamgr(t, "drain", "h1")
	want := "warning: unprotected guests stay on h1 and will stop if it shuts down: build\n" +
		"h1 is drained; waiting for new replicas of web1\n"
	if code != 0 || errOut != want || !strings.Contains(out, "h1 is drained") {
		t.Errorf("got exit code %d, %q, %q, want 0 and %q", code, out, errOut, want)
	}

	n.Answers["GET /v1/status"] = []any{before, syncing}
	n.Want(t, 0, `"not_protected": [`, "web1 is not protected now (syncing)",
		"drain", "h1", "--until-restart", "-o", "json")

	solo.Nodes[0].Drained, solo.Nodes[2].Witness = true, true
	n.Answers["GET /v1/status"] = []any{before, solo}
	n.Want(t, 0, "h1 is drained", "web1 is not protected now (solo) and would not survive a failure of h2", "drain", "h1")

	n.Answers["GET /v1/status"] = []any{syncing}
	a := &App{url: n.URL, ErrOut: &strings.Builder{}}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := a.checkReplicas(ctx, &drainResult{Node: "h1", Guests: []string{"web1"}}, true)
	if err == nil || !strings.Contains(err.Error(), "not all guests are protected again yet") {
		t.Errorf("timeout: got %v, want an error", err)
	}
}

func TestDrainNamesStoppedGuests(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	replica := threeHosts(core.Off, "h2", "")
	replica.Protections[0].Spare.Node = "h1"
	for want, s := range map[string]apiv1.Status{
		"web1 (off)":                threeHosts(core.Off, "h1", ""),
		"web1 (lost)":               threeHosts(core.Lost, "h1", ""),
		"the replica of web1 (off)": replica,
	} {
		n.Answers["GET /v1/status"] = []any{s}
		n.Want(t, 0, "is not running: "+want, "", "drain", "h1", "--dry-run")
		n.Want(t, 0, "h1 is drained, but still holds "+want, "", "drain", "h1")
		d, err := apiv1.WatchDrained("h1", false, nil)(s)
		if err != nil || !d.Empty || strings.Join(d.Stopped, ", ") != want {
			t.Errorf("got %+v (%v), want a finished drain that names %s", d, err, want)
		}
	}
	n.Answers["GET /v1/status"] = []any{threeHosts(core.Protected, "h1", "h2"), threeHosts(core.Off, "h1", "")}
	n.Want(t, 0, "still holds web1 (off)", "", "drain", "h1") // It was shut down during the drain.
}

func TestGuestAtRiskIsMarked(t *testing.T) {
	s := threeHosts(core.Protected, "h1", "h2")
	s.Limits = []core.Limit{{Nodes: []string{"h1"}, Guests: []string{"web1"}, Why: "no quorum"}}
	var out strings.Builder
	showOverview(&out, statusResult{Status: s}, false)
	if want := "web1   h1       h2      protected (at risk)  buffer"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestControlCharactersNeverReachTheTerminal(t *testing.T) {
	const text = "a\x1b[2J\r\x07\u009b\u202eb"
	n := newNode(t)
	s := protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason, p.Degraded = text, text })
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/events"] = []any{[]core.Event{{Domain: text, Cause: text}}}
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Because: text}}
	n.Answers["DELETE /v1/protections/web1"] = []any{apiv1.Failure(apiv1.CodeFailed, text, "%s", text)}
	n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Warning: text}}
	for _, line := range []string{
		"status", "status web1", "status --check", "status -o json", "events", "explain web1", "unprotect web1",
		"protect web1 --wait=false",
	} {
		_, out, errOut := n.Hamgr(t, strings.Fields(line)...)
		unsafe := strings.ContainsFunc(out+errOut, func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) })
		if unsafe || !strings.Contains(out+errOut, "[2J") {
			t.Errorf("%s: got %q, want the text without control characters", line, out+errOut)
		}
	}
	var events []core.Event
	_, out, _ := n.Hamgr(t, "events", "-o", "json")
	if err := json.Unmarshal([]byte(out), &events); err != nil || events[0].Cause != text {
		t.Errorf("got %q, %v, want JSON with the original text", out, err)
	}
}

func TestParseURLs(t *testing.T) {
	got, err := parseURLs("10.0.0.2, h3:7500,https://h4/,fd00::5,http://proxy")
	want := []string{
		"https://10.0.0.2:7400", "https://h3:7500", "https://h4:7400", "https://[fd00::5]:7400", "http://proxy",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, bad := range []string{"ssh://h1", "h1,", "https://", "h1:port"} {
		if _, err := parseURLs(bad); exitCode(err) != 2 {
			t.Errorf("%q: got %v, want a usage error", bad, err)
		}
	}
}

func TestRemoteClientSwitchesHosts(t *testing.T) {
	dead, n := newNode(t), newNode(t)
	dead.Close()
	n.Answers["GET /v1/status"] = []any{threeHosts(core.Protected, "h1", "h2")}
	hamgr := func(args ...string) (int, string) {
		var out strings.Builder
		code := run(t.Context(), append(args, "--url", dead.URL+","+n.URL), &out, &out)
		return code, out.String()
	}
	if code, out := hamgr("status"); code != 0 || !strings.Contains(out, "is not responding; switched to "+n.URL) {
		t.Errorf("got exit code %d and %q, want the status from the second host", code, out)
	}
	if code, out := hamgr("drain"); code != 5 || n.Count("POST") > 0 {
		t.Errorf("drain without a host: got exit code %d and %q, want 5 and no other host drained", code, out)
	}
	n.Close()
	if code, out := hamgr("status"); code != 5 || strings.Contains(out, "cluster init") {
		t.Errorf("got exit code %d and %q, want 5 and no advice to create a cluster", code, out)
	}
}

func TestHostsAreCached(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	a := &App{url: "127.0.0.1:7500", hosts: client.NewHosts([]string{"https://127.0.0.1:7500"}, nil)}
	a.rememberHosts([]apiv1.NodeStatus{
		{Node: core.Node{Addr: "127.0.0.2"}}, {Node: core.Node{Addr: "127.0.0.3", Witness: true}},
	})
	if got, want := (&App{url: a.url}).cachedHosts(), []string{"https://127.0.0.2:7500"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := (&App{url: "127.0.0.9"}).cachedHosts(); got != nil {
		t.Errorf("another cluster: got %q, want none", got)
	}
}

func TestCheckBeforeCluster(t *testing.T) {
	dir, identity, previous := t.TempDir(), t.TempDir(), configPath
	configPath = filepath.Join(dir, "hamgr.yaml")
	t.Cleanup(func() { configPath = previous })
	t.Setenv("HAMGR_URL", "")
	settings := fmt.Appendf(nil, "socket: %s/none\ndata_dir: %[1]s\nidentity: %s\n", dir, identity)
	if err := os.WriteFile(configPath, settings, 0o600); err != nil {
		t.Fatal(err)
	}
	hamgr := func(command string) (int, string) {
		var out strings.Builder
		a := &App{Out: &out, ErrOut: &out, Preflight: func(context.Context) ([]apiv1.CheckResult, error) {
			return []apiv1.CheckResult{{Name: "qemu", OK: true}}, nil
		}}
		code := a.Run(t.Context(), a.Root(), []string{command})
		return code, out.String()
	}
	if code, out := hamgr("check"); code != 0 || !strings.Contains(out, "qemu") || !strings.Contains(out, "cluster init") {
		t.Errorf("got exit code %d and %q, want the local checks and the next step", code, out)
	}
	if code, out := hamgr("status"); code != 5 || !strings.Contains(out, "cluster init") {
		t.Errorf("got exit code %d and %q, want 5 and the next step", code, out)
	}
	for _, trace := range []string{filepath.Join(identity, "node.pem"), filepath.Join(dir, "raft", "log")} {
		if err := os.MkdirAll(trace, 0o700); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"check", "status"} {
			if code, out := hamgr(command); code != 5 || strings.Contains(out, "cluster init") {
				t.Errorf("%s with %s: got exit code %d and %q, want 5 and no cluster init", command, trace, code, out)
			}
		}
		if err := os.Remove(trace); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStaleStatus(t *testing.T) {
	n := newNode(t)
	s := threeHosts(core.Protected, "h1", "h2")
	s.Index, s.Leader, s.Stale = 0, "", &apiv1.Stale{Reason: "no leader: start h2"}
	n.Answers["GET /v1/status"] = []any{s}
	n.Want(t, 0, "warning: no leader: start h2\nGUEST", "", "status")
	n.Want(t, 0, "protected (at risk)", "warning: no leader: start h2\n", "status", "web1")
	n.Want(t, 5, "", "cannot tell whether web2 is protected: no leader", "status", "web2")
	s.Protections = nil
	n.Answers["GET /v1/status"] = []any{s}
	if _, out, _ := n.Hamgr(t, "status"); strings.Contains(out, "No guests") {
		t.Errorf("got %q, want no claim about the guests", out)
	}
}

func TestWaitingGuestAndDiscardedEvents(t *testing.T) {
	n := newNode(t)
	s := protection(core.Recovering, 1, func(p *apiv1.ProtectionStatus) { p.Waiting = "waiting for db1" })
	s.EventsSince = time.Now()
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/events"] = []any{[]core.Event{}}
	n.Answers["POST /v1/protections/web1/failover"] = []any{protection(core.Recovering, 2, nil).Protections[0].Protection}
	n.Answers["GET /v1/protections/web1"] = []any{apiv1.GuestOf(protection(core.Solo, 2, nil).Protections[0])}
	n.Want(t, 0, "waiting\nweb1: waiting for db1;", "", "status")
	n.Want(t, 0, "web1 runs on h1", "", "start", "web1")
	n.Want(t, 0, "TIME", "were discarded", "events")
}

func TestStatusShowsBackupsAndVerification(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Disks, p.Mismatch = true, "2 blocks differed"
		p.Backups = core.BackupHistory{Succeeded: time.Now(), Failed: "the disk is full"}
	})}
	for _, want := range []string{"last backup", "the last backup failed: the disk is full", "never", "2 blocks differed"} {
		n.Want(t, 0, want, "", "status", "web1")
	}
	n.Want(t, 1, "web1 is degraded: 2 blocks differed", "", "status", "--check")
}
