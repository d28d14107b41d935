package api

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestAdmissionDropsNoAnswer(t *testing.T) {
	assessing := func(found finding.List, err error) func(*world) {
		return func(w *world) {
			w.nodes["h2"].server.Host.Assess = func(context.Context, apiv1.GuestNeeds) (finding.List, error) { return found, err }
		}
	}
	broken := errors.New("libvirt is busy")

	for want, prepare := range map[string]func(*world){
		"libvirt is busy": assessing(nil, broken),
		"h2 has a; b; copy it if web1 needs it": assessing(
			finding.List{finding.Warn(finding.SetupDiffers, "has a; b")}, nil),
		"it is full": assessing(finding.List{finding.Block(finding.Memory, "it is full")}, nil),
		"h1 cannot examine the guest's bridges: libvirt is busy": func(w *world) {
			w.nodes["h1"].server.Host.Bridges = func(context.Context, string) ([]apiv1.Bridge, error) { return nil, broken }
		},
		"h2 cannot compare its bridges with those of h1: ": func(w *world) {
			w.nodes["h2"].server.Host.CompareBridges = func(context.Context, apiv1.BridgeCheck) ([]string, error) {
				return nil, broken
			}
			w.nodes["h2"].http.Config.Handler = w.nodes["h2"].server.Handler()
		},
	} {
		w := newWorld(t, "h1", "h1", "h2")
		w.nodes["h1"].agent.domains["web1"] = running("web1")
		prepare(w)
		var p apiv1.Protected
		if err := post(t, w.client("h1"), "/v1/protections", apiv1.ProtectRequest{Domain: "web1"}, &p); err != nil {
			p.Warning = err.Error()
		}
		if !strings.Contains(p.Warning, want) {
			t.Errorf("got %q, want %q", p.Warning, want)
		}
	}
}

func TestPoolsAreRecorded(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	info := running("web1")
	info.Pools = map[string]uint64{"ssd": 1 << 30}
	w.nodes["h1"].agent.domains["web1"] = info
	p, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1"}, false)
	if err != nil || p.Pools["ssd"] != 1<<30 {
		t.Errorf("got the pools %v (%v), want %v", p.Pools, err, info.Pools)
	}
}

// TestQuestionsChangeNothing covers the cluster's state. The test of the same name in test/testbed covers the hosts.
func TestQuestionsChangeNothing(t *testing.T) {
	w := newPlanWorld(t, core.Order{Prefer: "h3"}, "web1")
	idle := running("db1")
	idle.Disks = true
	w.nodes["h1"].agent.domains["db1"], w.nodes["h1"].agent.older = idle, "/srv/db1.raw"
	before, c := w.agreed, w.client("h2")

	for _, work := range []apiv1.Work{{Drain: "h1"}, {Move: "web1", To: "h3"}, {Balance: true}} {
		w.plan(t, work)
	}
	for _, guest := range []string{"web1", "db1"} {
		_, err := c.CheckGuestWith(t.Context(), guest, client.CheckOptions{})
		check.Must(t, err)
	}
	check.Must(t, c.Do(t.Context(), "GET", "/v1/protections/web1/explain", nil, nil))
	for _, step := range []apiv1.PlanStep{
		{Guest: "web1"}, {Guest: "web1", Change: &apiv1.ChangeRequest{MaxPause: 20}},
		{Protect: &apiv1.ProtectRequest{Domain: "db1", LoseNewer: true}},
	} {
		check.Must(t, post(t, c, "/v1/plan-check", step, nil))
	}

	if !reflect.DeepEqual(w.agreed, before) || w.nodes["h1"].agent.older == "" {
		t.Errorf("got the state %+v and the older disks %q, want no change", w.agreed, w.nodes["h1"].agent.older)
	}
}

func TestDifferencesAreThoseOfTheMode(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	info := running("web1")
	info.Disks, info.ForBoot = true, []string{}
	info.Differences = []apiv1.Difference{
		{Code: "clock", Modes: []string{"buffer"}, Effect: "it loses time", Advice: "install the agent", Warning: true},
		{Code: "list", Modes: []string{"buffer", "restart"}, Effect: "it is listed twice"},
	}
	w.nodes["h1"].agent.domains["web1"] = info
	rows, err := w.client("h2").CheckGuestWith(t.Context(), "web1", client.CheckOptions{})
	check.Must(t, err)
	for _, want := range []apiv1.CheckResult{
		{Name: "differs: clock", OK: true, Detail: "it loses time", Advice: "install the agent"},
		{Name: "differs: list", OK: true, Detail: "it is listed twice", Note: true},
	} {
		if !slices.Contains(rows, want) {
			t.Errorf("got the rows %+v, want them to include %+v", rows, want)
		}
	}
	var p apiv1.Protected
	check.Must(t, post(t, w.client("h2"), "/v1/protections", apiv1.ProtectRequest{Domain: "web1", Mode: core.ModeRestart}, &p))
	if len(p.Differences) != 1 || p.Differences[0].Code != "list" {
		t.Errorf("got the differences %+v in restart mode, want only list", p.Differences)
	}
}

func TestOnlyGuestsWithDisksAreAskedForThem(t *testing.T) {
	for name, c := range map[string]struct {
		info  apiv1.DomainInfo
		asked bool
	}{
		"a guest":            {apiv1.DomainInfo{Disks: true}, true},
		"no disks":           {apiv1.DomainInfo{}, false},
		"a network function": {apiv1.DomainInfo{Disks: true, Function: true}, false},
	} {
		w := newWorld(t, "h1", "h1")
		_, err := w.nodes["h1"].server.newestDisks(t.Context(), "h1", c.info, false)
		if asked := errors.Is(err, apiv1.ErrNoDomain); asked != c.asked { // The host does not have the guest.
			t.Errorf("%s: got %v, want a request: %t", name, err, c.asked)
		}
	}
}

func TestFailedRequestToTheGuestsHostEndsProtect(t *testing.T) {
	broken := errors.New("libvirt is busy")
	failDisks := func(changes bool) func(*Server) {
		return func(s *Server) {
			disks := s.Host.Disks
			s.Host.Disks = func(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
				if (q != nil) == changes {
					return apiv1.GuestDisks{}, broken
				}
				return disks(ctx, name, q)
			}
		}
	}
	for name, fail := range map[string]func(*Server){
		"listing the disks": failDisks(false),
		"keeping the disks": failDisks(true),
		"the definition": func(s *Server) {
			s.Host.Definition = func(context.Context, string) (string, error) { return "", broken }
		},
	} {
		w := newWorld(t, "h1", "h1", "h2")
		info := running("web1")
		info.Disks = true
		w.nodes["h1"].agent.domains["web1"], w.nodes["h1"].agent.older = info, "/old.raw"
		fail(w.nodes["h1"].server)

		q := apiv1.ProtectRequest{Domain: "web1", LoseNewer: true, OnLoss: core.OnLossRestart}
		if _, err := w.client("h1").Protect(t.Context(), q, false); err == nil || !strings.Contains(err.Error(), "busy") {
			t.Errorf("%s: got %v, want %v", name, err, broken)
		}
	}
}

func TestAssessmentStartsATrialOnRequest(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	w.nodes["h1"].agent.trial = errors.New("QEMU has crashed")
	for path, tries := range map[string]bool{"/v1/agent/assessment": false, "/v1/agent/assessment?try": true} {
		var found finding.List
		err := post(t, w.client("h1"), path, apiv1.GuestNeeds{Domain: "web1"}, &found)
		if got := fmt.Sprint(found, err); strings.Contains(got, "QEMU has crashed") != tries {
			t.Errorf("%s: got %s, want a trial: %t", path, got, tries)
		}
	}
}

func TestOnlyADifferenceInSetupGetsTheAdviceToCopyIt(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	w.nodes["h1"].agent.domains["web1"] = running("web1")
	want := finding.List{finding.Warn(finding.Memory, "its memory is nearly full")}
	w.nodes["h2"].server.Host.Assess = func(context.Context, apiv1.GuestNeeds) (finding.List, error) { return want, nil }

	a, err := w.nodes["h1"].server.admit(t.Context(), w.agreed, apiv1.ProtectRequest{Domain: "web1"})
	check.Must(t, err)
	if !reflect.DeepEqual(a.onBackup, want) {
		t.Errorf("got the findings %+v, want %+v", a.onBackup, want)
	}
}

// No host has the guest, so a request that reached the hosts would fail with another error.
func TestGuestBeyondTheLimitIsRefusedFirst(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	full := w.agreed
	full.Protections = map[string]core.Protection{}
	for i := range core.MaxGuests {
		full.Protections[fmt.Sprint("g", i)] = core.Protection{}
	}
	_, err := w.nodes["h1"].server.admit(t.Context(), full, apiv1.ProtectRequest{Domain: "web1"})
	if !core.Refused(err) || !strings.Contains(err.Error(), "limited to 16384 guests") {
		t.Errorf("got %v, want a refusal that names the limit", err)
	}
}
