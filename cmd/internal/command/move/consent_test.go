package move

import (
	"context"
	"encoding/json"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

var (
	rebootPlan    = []core.GuestPlan{{Domain: "web1", From: "h1", To: "h2", Backup: "h3", Reboot: "VMDK"}}
	noReplicaPlan = []core.GuestPlan{{Domain: "web1", From: "h1", To: "h2", NoReplica: "no host"}}
	harmlessPlan  = []core.GuestPlan{{Domain: "web1", From: "h1", To: "h2", Backup: "h3"}}
	stayingPlan   = []core.GuestPlan{{Domain: "web1", From: "h1", To: "h1", Stays: "h3 is down", Reboot: "VMDK"}}
	failedPlan    = apiv1.Failure(apiv1.CodeFailed, "", "it took too long")
)

// answerWork makes a node plan and complete any work for web1, which is in restart mode on h1 and prefers h2.
func answerWork(n *commandtest.Node, plan any) {
	s := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Mode, p.Prefer = core.ModeRestart, "h2" })
	s.Node = "h1"
	moved := s.Protections[0]
	moved.Primary, moved.Backup, moved.Former = "h2", "h3", "h1"
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{}}
	n.Answers["GET /v1/left-behind"] = []any{[]apiv1.LeftBehind{}}
	n.Answers["POST /v1/plan"] = []any{plan}
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["POST /v1/protections/web1/failover"] = []any{moved.Protection}
	n.Answers["GET /v1/protections/web1"] = []any{apiv1.GuestOf(moved)}
}

// sentHarm returns the harm to web1 that the request for a drain or a move has accepted, or nil if it had no consent.
func sentHarm(t *testing.T, n *commandtest.Node) *core.Harm {
	t.Helper()
	at := slices.IndexFunc(n.Asked, func(request string) bool {
		return strings.HasPrefix(request, "POST /v1/nodes/") || strings.HasPrefix(request, "POST /v1/protections/")
	})
	if at < 0 {
		t.Fatalf("got the requests %q, want a drain or a move", n.Asked)
	}
	var q struct{ Consent *core.Consent }
	check.Must(t, json.Unmarshal([]byte(strings.SplitN(n.Asked[at], " ", 3)[2]), &q))
	if q.Consent == nil {
		return nil
	}
	return new(q.Consent.For("web1"))
}

func TestRequestsCarryTheAcceptedHarm(t *testing.T) {
	sync, reboot := &core.Harm{Sync: true}, &core.Harm{Sync: true, Reboot: true}
	noReplica, all := &core.Harm{Sync: true, NoReplica: true}, &core.Harm{Sync: true, NoReplica: true, Reboot: true}
	for _, c := range []struct {
		line    string
		plan    any
		want    *core.Harm
		printed string
	}{
		{"drain h1", harmlessPlan, sync, "web1 will move to h2"},
		{"drain h1 --yes", rebootPlan, reboot, "will be rebooted"},
		{"drain h1 --yes", noReplicaPlan, noReplica, "without a replica"},
		{"drain h1 --yes", stayingPlan, reboot, "once it can leave, it will be rebooted (VMDK)"},
		{"drain h1", failedPlan, sync, "cannot predict the effects: it took too long"},
		{"drain h1 --allow-reboot web1 --allow-no-replica web1", harmlessPlan, all, ""},
		{"drain h1 --only-allowed", rebootPlan, sync, ""},
		{"drain h1 --allow-no-replica=web1", noReplicaPlan, noReplica, ""},
		{"drain h1 --until-restart", harmlessPlan, sync, ""},
		{"drain h1 --until-restart", failedPlan, sync, "cannot predict"},
		{"drain h1 --until-restart --yes", rebootPlan, nil, ""},
		{"drain h1 --until-restart --yes", failedPlan, nil, "cannot predict"},
		{"drain h1 --until-restart --only-allowed", rebootPlan, sync, ""},
		{"drain h1 --until-restart --allow-no-replica web1", harmlessPlan, noReplica, ""},
		{"drain h1 --until-restart --yes --allow-no-replica web1", harmlessPlan, noReplica, ""},
		{"drain h1 --until-restart --yes --only-allowed", rebootPlan, sync, ""},
		{"move web1", harmlessPlan, sync, "web1 will move to h2"},
		{"move web1 --yes", rebootPlan, reboot, ""},
		{"move web1 --allow-reboot", rebootPlan, reboot, ""},
		{"move web1 --allow-no-replica", noReplicaPlan, noReplica, ""},
		{"move web1", stayingPlan, sync, ""},
		{"move web1", failedPlan, sync, "cannot predict"},
		{"move web1 --allow-reboot", failedPlan, reboot, ""},
		{"move web1 --allow-no-replica", harmlessPlan, noReplica, ""},
		{"balance", harmlessPlan, sync, ""},
		{"balance --yes", rebootPlan, reboot, ""},
		{"failover web1", harmlessPlan, sync, "web1 will move to h2"},
		{"failover web1 --yes", rebootPlan, nil, ""},
		{"failover web1 --now --yes", rebootPlan, nil, ""},
	} {
		t.Run(c.line, func(t *testing.T) {
			n := newNode(t)
			answerWork(n, c.plan)
			code, _, errOut := n.Hamgr(t, strings.Fields(c.line)...)
			if code != 0 || !strings.Contains(errOut, c.printed) {
				t.Errorf("got exit code %d and %q, want 0 and %q", code, errOut, c.printed)
			}
			if got := sentHarm(t, n); !reflect.DeepEqual(got, c.want) {
				t.Errorf("got the consent %+v for the plan %+v, want %+v", got, c.plan, c.want)
			}
		})
	}
}

// declineOnATerminal runs a command line, answers any question with "no", and returns what the terminal shows.
func declineOnATerminal(t *testing.T, line string, plan any, edits ...func(*commandtest.Node)) (code int, shown string) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	n := commandtest.New(t, func(ctx context.Context, args []string, out, _ io.Writer) int {
		a := &app{&command.App{Out: out, ErrOut: tty}}
		root := a.Root(Commands)
		root.SetIn(tty)
		return a.Run(ctx, root, args)
	})
	answerWork(n, plan)
	for _, edit := range edits {
		edit(n)
	}
	screen := make(chan string)
	go func() {
		text, _ := io.ReadAll(person) // It fails when tty is closed.
		screen <- string(text)
	}()

	_, err = io.WriteString(person, "n\n")
	check.Must(t, err)
	code, _, _ = n.Hamgr(t, strings.Fields(line)...)
	tty.Close()
	if code != 0 && n.Count("POST") > n.Count("POST /v1/plan") {
		t.Errorf("got the requests %q after a refusal", n.Asked)
	}
	return code, check.Receive(t, screen, "what the terminal shows")
}

func TestQuestionsOnATerminal(t *testing.T) {
	for _, c := range []struct {
		line     string
		plan     any
		question string
	}{
		{"drain h1", harmlessPlan, ""},
		{"drain", harmlessPlan, "All protected guests and replicas will be moved off h1."},
		{"drain h1", noReplicaPlan, "web1 will have no replica."},
		{"drain h1", failedPlan, ""},
		{"drain h1", rebootPlan, "web1 will be rebooted."},
		{"drain h1", stayingPlan, "web1 will be rebooted."},
		{"drain h1 --allow-reboot web1", rebootPlan, ""},
		{"drain h1 --only-allowed", rebootPlan, ""},
		{"move web1", noReplicaPlan, "web1 will have no replica."},
		{"move web1", rebootPlan, "web1 will be rebooted."},
		{"failover web1", rebootPlan, "web1 will be rebooted."},
		{"balance", rebootPlan, "web1 will be rebooted. Each guest is unprotected while its memory is copied, before and after its move."},
	} {
		t.Run(c.line, func(t *testing.T) {
			code, shown := declineOnATerminal(t, c.line, c.plan)
			asks := c.question != ""
			if strings.Contains(shown, c.question+" Continue?") != asks || (code != 0) != asks {
				t.Errorf("got exit code %d and %q, want the question %q", code, shown, c.question)
			}
		})
	}
}

func TestImmediateFailoverAsksBeforeWorkIsLost(t *testing.T) {
	code, shown := declineOnATerminal(t, "failover web1 --now", harmlessPlan, func(n *commandtest.Node) {
		n.Answers["GET /v1/status"] = []any{commandtest.ThreeHosts(core.Protected, "h1", "h2")}
	})
	if code == 0 || !strings.Contains(shown, "web1 will lose all work done since its last checkpoint. Continue?") {
		t.Errorf("got exit code %d and %q, want a question", code, shown)
	}
}

func TestDryRunOfAShutdownShowsTheConsent(t *testing.T) {
	n := newNode(t)
	answerWork(n, rebootPlan)
	n.Want(t, 0, `"consent"`, "", "drain", "h1", "--until-restart", "--yes", "--dry-run", "-o", "json")
}

func TestAllowFlagsAreCheckedAndPlanned(t *testing.T) {
	n := newNode(t)
	answerWork(n, harmlessPlan)
	n.Want(t, 3, "", "web2", "drain", "h1", "--allow-reboot", "web2")
	n.Want(t, 0, `"no_replica": true`, "", "drain", "h1", "--dry-run", "--allow-no-replica", "web1", "-o", "json")
	if n.Count(`POST /v1/plan {"drain":"h1","allowed":{"guests":{"web1":{"no_replica":true}}}}`) != 1 {
		t.Errorf("got the requests %q, want a plan with the allowed harm", n.Asked)
	}
	if got := n.Count("POST /v1/nodes"); got > 0 {
		t.Errorf("got %d drains, want none", got)
	}
}

func TestMoveThatNeedsARebootNamesTheCommand(t *testing.T) {
	n := newNode(t)
	answerWork(n, harmlessPlan)
	moving := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Moving = true })
	held := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.NeedsReboot = "it has a VMDK image" })
	n.Answers["POST /v1/protections/web1/failover"] = []any{moving.Protections[0].Protection}
	n.Answers["GET /v1/protections/web1"] = []any{apiv1.GuestOf(held.Protections[0])}
	n.Want(t, 1, "", "rebooted: it has a VMDK image\n  to accept that, run hamgr move web1 h2 --allow-reboot", "move", "web1")

	n.Answers["DELETE /v1/protections/web1/failover"] = []any{held.Protections[0].Protection}
	for _, s := range []apiv1.Status{moving, held} {
		n.Answers["GET /v1/status"] = []any{s}
		n.Want(t, 0, "The move was cancelled", "", "move", "web1", "h1")
	}
}

func TestConsentListsOnlyGuestsWithMoreHarm(t *testing.T) {
	if got := (allowance{}).consentTo(harmlessPlan); !reflect.DeepEqual(got, &core.Consent{All: core.Harm{Sync: true}}) {
		t.Errorf("got %+v for a harmless plan, want no entry for a guest", got)
	}
	if got := (allowance{}).consent(); got.Guests != nil {
		t.Errorf("got %#v without flags, want the zero value", got)
	}
}

func TestScriptsNeedAFlagBeforeHarm(t *testing.T) {
	both := []core.GuestPlan{{Domain: "web1", From: "h1", To: "h2", Reboot: "VMDK", NoReplica: "no host"}}
	for _, c := range []struct {
		line   string
		plan   any
		advice string
	}{
		{"move web1", both, "pass --allow-reboot --allow-no-replica or --yes"},
		{"move web1 --allow-reboot", both, "pass --allow-no-replica or --yes"},
		{"move web1 --allow-no-replica", both, "pass --allow-reboot or --yes"},
		{"drain h1", rebootPlan, "pass --allow-reboot=web1 or --yes"},
		{"drain h1", noReplicaPlan, "pass --allow-no-replica=web1 or --yes"},
		{"drain h1 --until-restart", rebootPlan, "pass --allow-reboot=web1 or --yes"},
		{"balance", rebootPlan, "pass --yes to accept that"},
		{"balance", noReplicaPlan, "pass --yes to accept that"},
		{"failover web1", noReplicaPlan, "pass --yes to accept that"},
		{"failover web1 --now", harmlessPlan, "pass --yes to accept that"},
	} {
		n := newNode(t)
		answerWork(n, c.plan)
		code, _, errOut := n.Hamgr(t, strings.Fields(c.line)...)
		if code != 1 || !strings.Contains(errOut, c.advice) || n.Count("POST") > n.Count("POST /v1/plan") {
			t.Errorf("%s: got exit code %d and %q after %q, want a refusal with %q", c.line, code, errOut, n.Asked, c.advice)
		}
	}
}

func TestFailoverAcceptsNoHarmIfTheStatusIsUnknown(t *testing.T) {
	n := newNode(t)
	answerWork(n, rebootPlan)
	n.Answers["GET /v1/status"] = []any{failedPlan}
	if n.Hamgr(t, "failover", "web1"); !reflect.DeepEqual(sentHarm(t, n), &core.Harm{Sync: true}) {
		t.Errorf("got the requests %q, want one that accepts only a sync", n.Asked)
	}
}

func TestFailoverNeedsNoFlagUnlessItHarmsARunningGuest(t *testing.T) {
	for name, c := range map[string]struct {
		line string
		edit func(*apiv1.ProtectionStatus)
	}{
		"lost":           {"failover web1", func(p *apiv1.ProtectionStatus) { p.Phase = core.Lost }},
		"down":           {"failover web1 --now", func(p *apiv1.ProtectionStatus) { p.Waiting = "the reboot delay" }},
		"in buffer mode": {"failover web1 --now", func(p *apiv1.ProtectionStatus) { p.Mode = core.Buffer }},
	} {
		n := newNode(t)
		answerWork(n, rebootPlan)
		guest := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Mode = core.ModeRestart; c.edit(p) })
		n.Answers["GET /v1/status"] = []any{guest}
		if code, _, errOut := n.Hamgr(t, strings.Fields(c.line)...); code != 0 || sentHarm(t, n) != nil {
			t.Errorf("%s: got exit code %d and %q after %q, want a request without limits", name, code, errOut, n.Asked)
		}
	}
}

func TestAllowFlagsCompleteGuests(t *testing.T) {
	drain := (&app{&command.App{}}).drain()
	for _, flag := range []string{"allow-reboot", "allow-no-replica"} {
		if _, found := drain.GetFlagCompletionFunc(flag); !found {
			t.Errorf("got no completion for --%s, want one", flag)
		}
	}
}

func TestDrainUntilRestartIsLimitedIfSomebodyReadsItsPlan(t *testing.T) {
	if code, shown := declineOnATerminal(t, "drain h1 --until-restart", rebootPlan); code == 0 {
		t.Errorf("got exit code 0 and %q, want a refusal", shown)
	}

	n := newNode(t)
	answerWork(n, rebootPlan)
	n.Want(t, 0, `"consent"`, "", "drain", "h1", "--until-restart", "--dry-run", "-o", "json")
}

func TestDrainOfAnUnnamedHostAsksFirst(t *testing.T) {
	const want = "All protected guests and replicas will be moved off h1. Continue?"
	if code, shown := declineOnATerminal(t, "drain", harmlessPlan); code == 0 || !strings.Contains(shown, want) {
		t.Errorf("got exit code %d and %q, want the question %q", code, shown, want)
	}
}

func TestReplicaLeavesItsPoolOnlyWithConsent(t *testing.T) {
	plan := slices.Clone(harmlessPlan)
	plan[0].Breaks = []core.BrokenRule{{Option: core.PoolRule, Effect: "the pool vault is missing"}}
	for line, proceeds := range map[string]bool{
		"drain h1": false, "move web1": false, "balance": false,
		"drain h1 --yes": true, "move web1 --yes": true, "drain h1 --until-restart --yes": true,
	} {
		n := newNode(t)
		answerWork(n, plan)
		code, out, errOut := n.Hamgr(t, strings.Fields(line)...)
		requested := n.Count("POST") > n.Count("POST /v1/plan")
		if requested != proceeds || (code == 0) != proceeds || !strings.Contains(out+errOut, "the pool vault is missing") {
			t.Errorf("%s: got exit code %d after the requests %q, and %s%s", line, code, n.Asked, out, errOut)
		}
		if strings.Contains(errOut, "provide that pool on the new backup host") == proceeds {
			t.Errorf("%s: got %q, want advice about the pool only with a refusal", line, errOut)
		}
	}
}
