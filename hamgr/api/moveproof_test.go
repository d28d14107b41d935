package api

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

// The replica becomes the guest, so a move to the backup host gives it up too.
func TestMoveToTheBackupHostProvesTheNextReplica(t *testing.T) {
	both := []string{"h3", "h4"}
	for name, c := range map[string]struct {
		mode    core.Mode
		failing []string
		edit    func(*world)
		refused bool
	}{
		"no other host starts it":  {core.Buffer, both, nil, true},
		"in checkpoint mode":       {core.Checkpoint, both, nil, true},
		"all hosts start it":       {core.Buffer, nil, nil, false},
		"one other host starts it": {core.Buffer, both[:1], nil, false},
		"the move starts a QEMU":   {core.ModeRestart, both, nil, false},
		"no host can be tested": {core.Buffer, both, func(w *world) {
			w.setGuest("web1", func(p *core.Protection) { p.Pinned = "h2" })
		}, false},
		"the other hosts are unsuitable anyway": {core.Buffer, both, func(w *world) {
			w.nodes["h3"].agent.backup, w.nodes["h4"].agent.backup = errNoBridge, errNoBridge
		}, false},
		"no test start is answered": {core.Buffer, nil, func(w *world) {
			for _, host := range both {
				onTestStart(w, host, func() error { return errTimeout })
			}
		}, false},
	} {
		w := testedWorld(t, c.mode, c.failing...)
		w.setGuest("web1", func(p *core.Protection) { p.Prefer = "h2" })
		if c.edit != nil {
			c.edit(w)
		}
		for _, work := range []apiv1.Work{{Move: "web1"}, {Balance: true}} {
			got := w.plan(t, work)[0]
			warned := strings.Contains(got.NoReplica, "expired") && got.Backup == "" && got.CopyBytes == 0 && got.Copies == nil
			if got.To != "h2" || got.Stays != "" || warned != c.refused || !warned && got.Backup == "" {
				t.Errorf("%s, %+v: got %+v, want a move without a next replica: %t", name, work, got, c.refused)
			}
		}

		q := apiv1.FailoverRequest{Consent: &core.Consent{}}
		_, err := w.client("h2").Failover(t.Context(), "web1", q, false)
		if c.refused {
			wantError(t, err, apiv1.CodeRefused, 1, "web1 stays on h1", "expired")
			q.Consent.All.NoReplica = true
			_, err = w.client("h2").Failover(t.Context(), "web1", q, false)
		}
		check.Must(t, err)
	}
}

func TestMoveToTheBackupHostMakesOneTestStart(t *testing.T) {
	w := testedWorld(t, core.Buffer)
	var starts atomic.Int32
	for _, host := range []string{"h2", "h3", "h4"} {
		onTestStart(w, host, func() error { starts.Add(1); return nil })
	}
	w.plan(t, apiv1.Work{Move: "web1"})
	_, err := w.client("h2").Failover(t.Context(), "web1", apiv1.FailoverRequest{Consent: &core.Consent{}}, false)
	if err != nil || starts.Load() != 1 {
		t.Errorf("got %v and %d test starts, want one for the plan and the request together", err, starts.Load())
	}
}

func onTestStart(w *world, host string, start func() error) {
	w.nodes[host].server.Host.Assess = func(_ context.Context, g apiv1.GuestNeeds) (finding.List, error) {
		if g.Try {
			return nil, start()
		}
		return nil, nil
	}
}

func TestOnlyAHandoverWithANextReplicaIsProved(t *testing.T) {
	for name, change := range map[string]func(*core.GuestPlan){
		"":                    func(*core.GuestPlan) {},
		"another destination": func(p *core.GuestPlan) { p.To = "h3" },
		"it stays":            func(p *core.GuestPlan) { p.Stays = "it is suspended" },
		"no next replica":     func(p *core.GuestPlan) { p.Backup = "" },
	} {
		w := testedWorld(t, core.Buffer, "h3", "h4")
		plans := []core.GuestPlan{{Domain: "web1", To: "h2", Backup: "h1"}}
		change(&plans[0])
		check.Must(t, w.nodes["h1"].server.proveAfterHandovers(t.Context(), w.agreed, plans, false))
		if got := plans[0].NoReplica; (got != "") != (name == "") {
			t.Errorf("%q: got the warning %q, want one only for the unchanged plan", name, got)
		}
	}
}

func TestMoveWaitsForASlowTestStart(t *testing.T) {
	w := testedWorld(t, core.Buffer)
	s, results := w.nodes["h1"].server, make(chan error)
	defer close(results)
	w.nodes["h4"].agent.backup = errNoBridge
	onTestStart(w, "h3", func() error { return check.Receive(t, results, "the result of the test start") })
	move := func(accepted core.Harm) error {
		return s.checkConsent(t.Context(), w.agreed.Protections["web1"], "h2", apiv1.FailoverRequest{Consent: &core.Consent{All: accepted}})
	}

	if err := move(core.Harm{}); apiv1.DetailOf(err) != apiv1.DetailBusy {
		t.Errorf("got %v during the test start, want a request to repeat", err)
	}
	if got := w.plan(t, apiv1.Work{Move: "web1"})[0]; got.NoReplica != "" {
		t.Errorf("got %+v during the test start, want an ordinary plan", got)
	}
	check.Must(t, move(core.Harm{NoReplica: true}))

	check.Send(t, results, hosts.Refused(errors.New("a larger ROM")), "the end of the test start")
	wantError(t, move(core.Harm{}), apiv1.CodeRefused, 1, "web1 stays on h1", "a larger ROM")
}

func TestRefusalCountsWhileItsRepetitionIsSlow(t *testing.T) {
	w := testedWorld(t, core.Buffer, "h3")
	w.nodes["h4"].agent.backup = errNoBridge
	w.plan(t, apiv1.Work{Move: "web1"})

	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	onTestStart(w, "h3", func() error {
		giveUp()
		<-t.Context().Done()
		return nil
	})
	plans := []core.GuestPlan{{Domain: "web1", To: "h2", Backup: "h1"}}
	if err := w.nodes["h1"].server.proveAfterHandovers(ctx, w.agreed, plans, true); err != nil || plans[0].NoReplica == "" {
		t.Errorf("got %+v (%v), want a move without a next replica", plans[0], err)
	}
}
