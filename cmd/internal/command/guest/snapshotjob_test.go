package guest

import (
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// These are the routes that a change of a snapshot uses.
const (
	snapshotChange = "POST /v1/protections/web1/snapshots"
	snapshotStatus = "GET /v1/status"
	snapshotWatch  = "GET /v1/protections/web1"
	snapshotSolo   = "PATCH /v1/protections/web1"
	snapshotPlan   = "POST /v1/plan"
	snapshotMove   = "POST /v1/protections/web1/failover"
)

// watched returns what a wait sees of web1, which is on h1 and has no session.
func watched(phase core.Phase, generation uint64) apiv1.Guest {
	s := commandtest.Protection(phase, generation, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} })
	return apiv1.GuestOf(s.Protections[0])
}

// changeOf returns the plan and the result of an action on the snapshot s1 of web1, whose images are on h1.
func changeOf(action string, runs bool) (plan, done apiv1.SnapshotChange) {
	plan = apiv1.SnapshotChange{Domain: "web1", Node: "h1", Action: action, Running: runs}
	plan.Snapshot = apiv1.GuestSnapshot{Name: "s1", Time: snapshotTime, Memory: runs}
	done = plan
	done.ID, done.Done = "7", true
	return plan, done
}

// snapshotNode returns a node on which an action succeeds. web1 is protected on h1 before and after it.
func snapshotNode(t *testing.T, action string) *commandtest.Node {
	n := newNode(t)
	plan, done := changeOf(action, true)
	n.Answers = map[string][]any{
		snapshotChange: {plan, done},
		snapshotStatus: {commandtest.Protection(core.Protected, 1, nil)},
		snapshotSolo:   {watched(core.Solo, 2).Protection},
		snapshotWatch:  {watched(core.Solo, 2), watched(core.Protected, 3)},
	}
	return n
}

// snapshotSteps names the requests that a node has received, except those for the status and the renewals.
func snapshotSteps(n *commandtest.Node) string {
	var steps []string
	for _, request := range n.Asked {
		route, body, _ := strings.Cut(request, " {")
		switch {
		case route == snapshotChange && strings.Contains(body, `"dry_run":true`):
			steps = append(steps, "check")
		case route == snapshotChange && strings.Contains(body, `"id":"7"`):
			steps = append(steps, "follow")
		case route == snapshotSolo && body == `"solo_s":0}`:
			steps = append(steps, "resume")
		case route == snapshotStatus, route == snapshotSolo && slices.Contains(steps, "solo"):
		default:
			names := map[string]string{
				snapshotChange: "change", snapshotSolo: "solo", snapshotWatch: "wait", snapshotPlan: "plan", snapshotMove: "move",
			}
			name, known := names[route]
			if !known {
				name = route
			}
			steps = append(steps, name)
		}
	}
	return strings.Join(steps, " ")
}

func TestSnapshotOutput(t *testing.T) {
	const exposed = "; it has no replica until that is done and it has been copied again\nweb1: waiting for its new replica\n"
	taken := snapshotTime.Local().Format(command.TimeLayout)
	for _, c := range []struct {
		action       string
		runs         bool
		plan, result string
	}{
		{"create", true, "web1 will get the snapshot s1 (internal, with memory), and is paused for that" + exposed,
			"web1 has the snapshot s1 on h1 (internal, with memory)\n"},
		{"create", false, "web1 will get the snapshot s1 (internal, disks only)\n",
			"web1 has the snapshot s1 on h1 (internal, disks only)\n"},
		{"revert", true, "web1 will return to the snapshot s1 of " + taken + " (internal, with memory)" + exposed,
			"web1 is at the snapshot s1, on h1\n"},
		{"delete", true, "web1 will lose the snapshot s1 of " + taken + " (internal, with memory)" + exposed,
			"web1 no longer has the snapshot s1\n"},
	} {
		n := snapshotNode(t, c.action)
		plan, done := changeOf(c.action, c.runs)
		n.Answers[snapshotChange] = []any{plan, done}
		if !c.runs {
			n.Answers[snapshotStatus] = []any{commandtest.Protection(core.Off, 1, nil)}
		}
		if code, out, errOut := n.Hamgr(t, "snapshot", c.action, "web1", "s1"); code != 0 || out != c.result || errOut != c.plan {
			t.Errorf("%s: got exit code %d, %q and %q, want %q and %q", c.action, code, out, errOut, c.result, c.plan)
		}
	}

	snapshotNode(t, "create").Want(t, 0, `"done": true`, "will get", "snapshot", "create", "web1", "s1", "-o", "json")
	n := snapshotNode(t, "create")
	plan, done := changeOf("create", true)
	done.NotFrozen, done.Warnings = "it has\nno agent", []string{"one\nline", "another"}
	n.Answers[snapshotChange] = []any{plan, done}
	n.Want(t, 0, "were not frozen: it has no agent\nwarning: one line\nwarning: another\n", "", "snapshot", "create", "web1", "s1")
}

func TestSnapshotSteps(t *testing.T) {
	type answers = map[string][]any
	status := func(phase core.Phase, change func(*apiv1.ProtectionStatus)) []any {
		return []any{commandtest.Protection(phase, 1, change)}
	}
	alone := func(p *apiv1.ProtectionStatus) { p.Backup = "" }
	solo, protected := watched(core.Solo, 2), watched(core.Protected, 3)
	plan, _ := changeOf("create", true)
	planOff, doneOff := changeOf("create", false)
	copying, copied := watched(core.Off, 2), watched(core.Off, 2)
	copying.Spare, copied.Spare = core.Spare{Node: "h2"}, core.Spare{Node: "h2", Complete: true}
	failure := apiv1.Failure(apiv1.CodeConflict, "", "it has failed")

	for name, c := range map[string]struct {
		args        string
		answers     answers
		steps       string
		code        int
		out, errOut string
	}{
		"protected": {
			args: "create", answers: answers{snapshotWatch: {solo, watched(core.Protected, 1), watched(core.Syncing, 3), protected}},
			steps: "check solo wait change resume wait wait wait",
		},
		"a dry run": {args: "revert --dry-run -o json", steps: "check", out: `"done": false`, errOut: "will return"},
		"without a replica": {
			args: "create", answers: answers{snapshotStatus: status(core.Solo, alone)}, steps: "check solo wait change resume",
		},
		"reverted without a replica": {
			args: "revert", answers: answers{snapshotStatus: status(core.Solo, alone)}, steps: "check solo wait change resume wait",
		},
		"solo with a backup host": {
			args: "create", answers: answers{snapshotStatus: status(core.Solo, nil)}, steps: "check solo wait change resume wait",
		},
		"during a solo period": {
			args: "revert", steps: "check wait change",
			answers: answers{snapshotStatus: status(core.Solo, func(p *apiv1.ProtectionStatus) { p.Alone = time.Now().Add(time.Hour) })},
		},
		"off": {
			args: "create", steps: "check change wait wait",
			answers: answers{
				snapshotChange: {planOff, doneOff}, snapshotWatch: {copying, copied},
				snapshotStatus: status(core.Off, func(p *apiv1.ProtectionStatus) { p.Spare = copied.Spare }),
			},
		},
		"started by the revert": {
			args: "revert", answers: answers{snapshotStatus: status(core.Off, alone)}, steps: "check change wait wait",
			errOut: "with memory), and is started; it has no replica",
		},
		"shut down during its copy": {
			args: "revert", steps: "check solo wait change resume wait wait wait",
			answers: answers{snapshotWatch: {solo, watched(core.Off, 3), watched(core.Syncing, 4), watched(core.Off, 5), protected}},
		},
		"started by its owner meanwhile": {
			args: "create", answers: answers{snapshotStatus: status(core.Off, alone)}, steps: "check change wait wait",
		},

		"the status fails": {args: "create", answers: answers{snapshotStatus: {failure}}, steps: "check", code: 4},
		"the solo period is refused": {
			args: "create", answers: answers{snapshotSolo: {failure, solo.Protection}}, steps: "check solo resume", code: 4,
		},
		"the change fails": {
			args: "create", answers: answers{snapshotChange: {plan, failure}}, steps: "check solo wait change resume", code: 4,
		},
		"the change fails while it is off": {
			args: "create", answers: answers{snapshotChange: {planOff, failure}, snapshotStatus: status(core.Off, alone)},
			steps: "check change", code: 4,
		},
		"lost afterwards": {
			args: "revert", answers: answers{snapshotWatch: {solo, watched(core.Lost, 3), protected}},
			steps: "check solo wait change resume wait", code: 1, out: "is at the snapshot", errOut: "web1 is not protected again yet",
		},
	} {
		t.Run(name, func(t *testing.T) {
			args := strings.Fields("snapshot " + c.args + " web1 s1")
			n := snapshotNode(t, args[1])
			maps.Copy(n.Answers, c.answers)
			n.Want(t, c.code, c.out, c.errOut, args...)
			if got := snapshotSteps(n); got != c.steps {
				t.Errorf("got the steps %q, want %q", got, c.steps)
			}
		})
	}
}

func TestSnapshotFirstMovesTheGuestToItsImages(t *testing.T) {
	type answers = map[string][]any
	const all = "check wait plan move wait solo wait change resume wait"
	away, home := commandtest.ThreeHosts(core.Protected, "h2", "h1"), commandtest.Protection(core.Protected, 2, nil)
	arrived := watched(core.Solo, 2).Protection
	arrived.Former = "h2"
	harmless := []core.GuestPlan{{Domain: "web1", From: "h2", To: "h1", Backup: "h2", ExposedSeconds: 20}}
	reboot := []core.GuestPlan{{Domain: "web1", From: "h2", To: "h1", Backup: "h2", Reboot: "VMDK"}}
	failure := apiv1.Failure(apiv1.CodeConflict, "", "it has failed")

	for name, c := range map[string]struct {
		flags   string
		answers answers
		steps   string
		code    int
		errOut  string
	}{
		"it moves": {steps: all, errOut: "web1 is on h2, and first moves to its images on h1\n" +
			"web1 will move to h1, and get a replica on h2; it runs without a replica for about "},
		"a dry run":          {flags: "--dry-run", answers: answers{snapshotPlan: {reboot}}, steps: "check wait plan", errOut: "rebooted"},
		"it needs a reboot":  {answers: answers{snapshotPlan: {reboot}}, steps: "check wait plan", code: 1, errOut: "pass --yes"},
		"a confirmed reboot": {flags: "--yes", answers: answers{snapshotPlan: {reboot}}, steps: all},
		"the plan fails":     {answers: answers{snapshotPlan: {failure}}, steps: "check wait plan", code: 4},
		"the move fails":     {answers: answers{snapshotMove: {failure}}, steps: "check wait plan move", code: 4},
		"the status fails":   {answers: answers{snapshotStatus: {away, away, failure}}, steps: "check wait plan move wait", code: 4},
	} {
		t.Run(name, func(t *testing.T) {
			n := snapshotNode(t, "create")
			maps.Copy(n.Answers, answers{
				snapshotStatus: {away, away, home}, snapshotPlan: {harmless}, snapshotMove: {arrived},
				snapshotWatch: {
					apiv1.GuestOf(away.Protections[0]), watched(core.Protected, 2), watched(core.Solo, 3), watched(core.Protected, 4),
				},
			})
			maps.Copy(n.Answers, c.answers)
			n.Want(t, c.code, "", c.errOut, strings.Fields("snapshot create web1 s1 "+c.flags)...)
			if got := snapshotSteps(n); got != c.steps {
				t.Errorf("got the steps %q, want %q", got, c.steps)
			}
		})
	}
}

func TestSnapshotAsksBeforeALoss(t *testing.T) {
	for _, c := range []struct {
		action, typed, question string
		proceeds                bool
	}{
		{"create", "n\n", "", true},
		{"revert", "n\n", "All changes since then will be lost.", false},
		{"revert", "y\n", "All changes since then will be lost.", true},
		{"delete", "n\n", "That cannot be undone.", false},
	} {
		n := snapshotNode(t, c.action)
		code, shown := answerInTerminal(t, "snapshot "+c.action+" web1 s1 --url "+n.URL, c.typed)
		asked := strings.Contains(shown, c.question+" Continue?")
		if asked != (c.question != "") || (code == 0) != c.proceeds || (snapshotSteps(n) != "check") != c.proceeds {
			t.Errorf("%+v: got exit code %d, %q and the steps %q", c, code, shown, snapshotSteps(n))
		}
	}
}

// slowSnapshotNode is a snapshotNode that first merges overlays, and reports progress twice for each step.
func slowSnapshotNode(t *testing.T, action string) *commandtest.Node {
	pause := command.PollInterval
	command.PollInterval = 10 * time.Millisecond
	t.Cleanup(func() { command.PollInterval = pause })

	n := snapshotNode(t, action)
	plan, done := changeOf(action, true)
	at := func(id string, percent uint64) apiv1.SnapshotChange {
		c := plan
		c.ID, c.Merging, c.Bytes, c.Total = id, id == "", percent, 100
		return c
	}
	n.Answers[snapshotChange] = []any{plan, at("", 0), at("", 75), at("7", 0), at("7", 50), done, apiv1.ErrNoDomain}
	return n
}

func TestSnapshotShowsItsProgress(t *testing.T) {
	const merging = "web1: merging its overlays into its images"
	for action, verb := range map[string]string{"create": "taking", "revert": "reverting to", "delete": "deleting"} {
		n, step, began := slowSnapshotNode(t, action), "web1: "+verb+" the snapshot", time.Now()
		code, _, errOut := n.Hamgr(t, "snapshot", action, "web1", "s1")
		if want := merging + "\n" + merging + ", 75%\n" + step + "\n" + step + ", 50%\n"; code != 0 || !strings.Contains(errOut, want) {
			t.Errorf("got exit code %d and %q, want it to contain %q", code, errOut, want)
		}
		if got, want := snapshotSteps(n), "check solo wait change change change follow follow resume wait"; got != want {
			t.Errorf("%s: got the steps %q, want %q", action, got, want)
		}
		if took := time.Since(began); took < 4*command.PollInterval {
			t.Errorf("%s took %v, want a pause before each repeated request", action, took)
		}
	}

	t.Setenv("TERM", "xterm")
	args := []string{"snapshot", "create", "web1", "s1", "--url", slowSnapshotNode(t, "create").URL}
	shown := commandtest.InTerminal(t, 200, func(w io.Writer) { run(t.Context(), args, w, w) })
	if !strings.Contains(shown, "] 75%\n") || !strings.Contains(shown, "] 50%\nweb1: waiting") {
		t.Errorf("got %q in a terminal, want each bar on a line of its own", shown)
	}
}

func TestSnapshotFailsHalfway(t *testing.T) {
	n := slowSnapshotNode(t, "delete")
	n.Answers[snapshotChange][4] = apiv1.Failure(apiv1.CodeFailed, "", "no space")
	code, out, errOut := n.Hamgr(t, "snapshot", "delete", "web1", "s1")
	if code != 1 || out != "" || !strings.HasSuffix(errOut, "hamgr: no space\n") {
		t.Errorf("got exit code %d, %q and %q, want only the error", code, out, errOut)
	}
	if got, want := snapshotSteps(n), "check solo wait change change change follow resume"; got != want {
		t.Errorf("got the steps %q, want %q", got, want)
	}
}

// A request without an ID could start the change a second time.
func TestSnapshotRepeatsOnlyAQuestionAboutItsProgress(t *testing.T) {
	for _, c := range []struct {
		unanswered, code int
		steps            string
	}{
		{2, command.ExitUnreachable, "check solo wait change change resume"},
		{4, 0, "check solo wait change change change follow follow resume wait"},
	} {
		n := slowSnapshotNode(t, "create")
		n.Answers[snapshotChange][c.unanswered] = apiv1.Failure(apiv1.CodeUnknown, "", "there is no leader")
		if code, _, errOut := n.Hamgr(t, "snapshot", "create", "web1", "s1"); code != c.code || snapshotSteps(n) != c.steps {
			t.Errorf("%+v: got exit code %d, %q and the steps %q", c, code, errOut, snapshotSteps(n))
		}
	}
}

func TestInterruptedSnapshotSaysThatItContinues(t *testing.T) {
	n := slowSnapshotNode(t, "create")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	serve := n.Config.Handler
	n.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.Count(snapshotChange) == 4 {
			interrupt()
		}
		serve.ServeHTTP(w, r)
	})
	var out strings.Builder
	code := run(ctx, []string{"snapshot", "create", "web1", "s1", "--url", n.URL}, &out, &out)
	if want := "continues in the background\n  see hamgr snapshot list web1\n"; code != 1 || !strings.HasSuffix(out.String(), want) {
		t.Errorf("got exit code %d and %q, want 1 and %q", code, &out, want)
	}
}

func TestSnapshotLimitsItsWaitForTheReplica(t *testing.T) {
	n := snapshotNode(t, "create")
	n.Answers[snapshotWatch] = []any{watched(core.Solo, 2)}
	n.Want(t, 1, "web1 has the snapshot s1", "web1 is not protected again yet\n  run hamgr explain web1",
		"snapshot", "create", "web1", "s1", "--timeout", "20ms")
}

func TestSnapshotReportsAClosedOutput(t *testing.T) {
	reader, closed := io.Pipe()
	reader.Close()
	var errOut strings.Builder
	args := []string{"snapshot", "create", "web1", "s1", "--url", snapshotNode(t, "create").URL}
	if code := run(t.Context(), args, closed, &errOut); code != 1 || !strings.Contains(errOut.String(), "closed pipe") {
		t.Errorf("got exit code %d and %q, want the error of the output", code, &errOut)
	}
}

func TestSnapshotKeepsAReplicaThatCouldNotBeReplaced(t *testing.T) {
	n := snapshotNode(t, "create")
	n.Answers[snapshotSolo] = []any{apiv1.Failure(apiv1.CodeRefused, "", "h2 is full")}
	n.Want(t, 1, "", "h2 is full", "snapshot", "create", "web1", "s1")
	if got := snapshotSteps(n); got != "check solo" {
		t.Errorf("got the steps %q, want only the check and the refused request", got)
	}
}
