package move

import (
	"cmp"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func stepsAt(n *commandtest.Node, errOut io.Writer) Steps {
	return NewSteps(&command.App{Out: io.Discard, ErrOut: errOut, URL: n.URL})
}

// wantFailure checks that err contains a text, or is nil if that is empty.
func wantFailure(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestPlanVisit(t *testing.T) {
	const watch = "GET /v1/protections/web1"
	in := func(phase core.Phase) apiv1.Guest {
		return apiv1.GuestOf(commandtest.Protection(phase, 1, nil).Protections[0])
	}
	solo := commandtest.Protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Alone = time.Now().Add(time.Hour) })
	for name, c := range map[string]struct {
		plan, status   any
		watched        []any
		waits, plans   int
		shown, failure string
	}{
		"it is protected": {plan: harmlessPlan, waits: 1, plans: 1, shown: "web1 will move to h2, and get a replica on h3\n"},
		"it is being copied": {
			plan: rebootPlan, watched: []any{in(core.Solo), in(core.Syncing), in(core.Protected)}, waits: 3, plans: 1,
			shown: "web1 will be rebooted on h2 (VMDK), and get a replica on h3\n",
		},
		"it gets no replica during a solo period": {
			plan: stayingPlan, status: solo, plans: 1, failure: "web1 cannot move to h2: h3 is down",
		},
		"it is lost":       {watched: []any{in(core.Lost)}, waits: 1, failure: "web1 was lost"},
		"the status fails": {status: failedPlan, failure: "it took too long"},
		"the plan fails":   {plan: failedPlan, waits: 1, plans: 1, failure: "cannot predict the effects"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			answerWork(n, c.plan)
			n.Answers["GET /v1/status"][0] = cmp.Or(c.status, n.Answers["GET /v1/status"][0])
			if c.watched != nil {
				n.Answers[watch] = c.watched
			}
			var shown strings.Builder
			wantFailure(t, stepsAt(n, &shown).PlanVisit(t.Context(), &Visit{Guest: "web1", To: "h2", Limit: check.Patience}), c.failure)
			if shown.String() != c.shown || n.Count(watch) != c.waits || n.Count(`POST /v1/plan {"move":"web1","to":"h2"}`) != c.plans {
				t.Errorf("got %q and the requests %q, want %q after %d waits and %d plans", &shown, n.Asked, c.shown, c.waits, c.plans)
			}
		})
	}
}

func TestPlanVisitLimitsItsWait(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"], n.Answers["POST /v1/plan"] = []any{commandtest.Protection(core.Solo, 1, nil)}, []any{harmlessPlan}
	var shown strings.Builder
	err := stepsAt(n, &shown).PlanVisit(t.Context(), &Visit{Guest: "web1", To: "h2", Limit: 20 * time.Millisecond})
	wantFailure(t, err, "web1 cannot move, because it has no replica yet")
	if !strings.HasPrefix(shown.String(), "waiting until web1 has a replica") {
		t.Errorf("got %q, want the reason for the wait", &shown)
	}
}

func TestVisitNeedsConsentOnlyToHarm(t *testing.T) {
	leavesPool := []core.GuestPlan{{Domain: "web1", Breaks: []core.BrokenRule{{Option: core.PoolRule}}}}
	for _, c := range []struct {
		plans             []core.GuestPlan
		question, refusal string
	}{
		{nil, "", ""},
		{harmlessPlan, "Data is lost.", ""},
		{rebootPlan, "", "web1 will be rebooted."},
		{noReplicaPlan, "Data is lost.", "web1 will have no replica. Data is lost."},
		{leavesPool, "Data is lost.", "Data is lost. The data of web1 will leave its storage pool."},
		{append(leavesPool, rebootPlan...), "", "web1 will be rebooted. The data of web1 will leave its storage pool."},
	} {
		cmd, visit := command.WithYesFlag(&cobra.Command{}), Visit{plans: c.plans}
		cmd.SetIn(strings.NewReader(""))
		wantFailure(t, visit.Confirm(cmd, c.question), c.refusal)
		check.Must(t, cmd.Flags().Set("yes", "true"))
		check.Must(t, visit.Confirm(cmd, c.question))
	}
}

func TestVisitAsksOnATerminal(t *testing.T) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	defer tty.Close()
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetIn(tty)
	cmd.SetErr(tty)
	_, err = io.WriteString(person, "n\nn\ny\n")
	check.Must(t, err)

	check.Must(t, Visit{plans: harmlessPlan}.Confirm(cmd, ""))
	wantFailure(t, Visit{plans: harmlessPlan}.Confirm(cmd, "Data is lost."), "cancelled")
	wantFailure(t, Visit{plans: rebootPlan}.Confirm(cmd, ""), "cancelled")
	check.Must(t, Visit{plans: rebootPlan}.Confirm(cmd, ""))
}

func TestVisitAcceptsOnlyThePlannedHarm(t *testing.T) {
	for want, plans := range map[core.Harm][]core.GuestPlan{
		{Sync: true}: harmlessPlan, {Sync: true, Reboot: true}: rebootPlan,
	} {
		n := newNode(t)
		answerWork(n, plans)
		check.Must(t, stepsAt(n, io.Discard).Visit(t.Context(), Visit{Guest: "web1", To: "h2", Limit: check.Patience, plans: plans}))
		if got := sentHarm(t, n); got == nil || *got != want || !strings.Contains(n.Asked[0], `"to":"h2"`) {
			t.Errorf("got the requests %q, want a move to h2 that accepts %+v", n.Asked, want)
		}
	}
}

func TestVisitLeavesAStoppedGuestOff(t *testing.T) {
	const move = "POST /v1/protections/web1/move"
	n, visit := newNode(t), Visit{Guest: "web1", To: "h2", Limit: check.Patience, plans: offPlan}
	n.Answers[move] = []any{offArrived.Protections[0].Protection, apiv1.Failure(apiv1.CodeRefused, "", "h2 is drained")}
	check.Must(t, stepsAt(n, io.Discard).Visit(t.Context(), visit))
	wantFailure(t, stepsAt(n, io.Discard).Visit(t.Context(), visit), "h2 is drained")
	if n.Count(move+` {"to":"h2"}`) != len(n.Asked) {
		t.Errorf("got the requests %q, want none that starts the guest", n.Asked)
	}
}

func TestStartGuestReportsARefusal(t *testing.T) {
	const start = "POST /v1/protections/web1/failover"
	n := newNode(t)
	answerWork(n, nil)
	n.Answers["GET /v1/health"] = []any{apiv1.Health{Settled: true}}
	n.Answers[start] = append(n.Answers[start], apiv1.Failure(apiv1.CodeRefused, "", "h1 is drained"))
	check.Must(t, stepsAt(n, io.Discard).StartGuest(t.Context(), "web1", check.Patience))
	wantFailure(t, stepsAt(n, io.Discard).StartGuest(t.Context(), "web1", check.Patience), "h1 is drained")
}
