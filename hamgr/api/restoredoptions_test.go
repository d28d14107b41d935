package api

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// restoredWorld has the protected guests db1 and db2, and web1 on h1, whose backup has the given options.
func restoredWorld(t *testing.T, saved apiv1.ProtectRequest) *world {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	for _, name := range []string{"db1", "db2"} {
		w.nodes["h1"].agent.domains[name] = running(name)
		_, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: name}, false)
		check.Must(t, err)
	}
	info := running("web1")
	info.Restored = &apiv1.RestoredOptions{ProtectRequest: saved}
	w.nodes["h1"].agent.domains["web1"] = info
	return w
}

func TestRestoredOptionsFillWhatIsOmitted(t *testing.T) {
	saved := apiv1.ProtectRequest{
		Domain: "web1", Backup: "h3", EpochMS: 40, MaxPause: 20, Mode: core.Checkpoint, Input: new(false),
		OnLoss: core.OnLossRestart, Probe: &apiv1.ProbeRequest{URL: "tcp://10.0.0.5:80"}, Overlay: true, AntiAffinity: "web",
		After: []string{"db1"}, AfterTimeoutMS: 7000, Prefer: "h2", Unbuffered: []string{"bfd"}, Accept: []string{"clock"},
	}
	for field, value := range reflect.ValueOf(saved).Fields() {
		if value.IsZero() && !slices.Contains([]string{"CopyShared", "LoseNewer", "Explicit"}, field.Name) {
			t.Errorf("the test does not cover %s", field.Name)
		}
	}
	others := apiv1.ProtectRequest{
		Domain: "web1", Backup: "h2", MaxPause: 30, Mode: core.Buffer, Input: new(true), OnLoss: core.OnLossStop,
		Probe: &apiv1.ProbeRequest{URL: "tcp://10.0.0.6:80"}, CopyShared: true, AntiAffinity: "app", After: []string{"db2"},
		AfterTimeoutMS: 8000, Prefer: "h3", Unbuffered: []string{"vrrp"}, Accept: []string{"local-network"},
	}
	defaults := apiv1.ProtectRequest{Domain: "web1", Explicit: apiv1.OptionKeys(apiv1.AllOptions())}
	command := apiv1.ProtectRequest{Domain: "web1", Mode: core.Buffer, OnLoss: core.OnLossStop, Explicit: []string{}}
	withoutConsent := saved
	withoutConsent.Accept = nil
	filled := withoutConsent
	filled.Explicit = command.Explicit
	typed := others
	typed.Explicit = []string{"mode", "on_loss"}

	w := restoredWorld(t, saved)
	for _, c := range [][2]apiv1.ProtectRequest{
		{{Domain: "web1"}, withoutConsent}, {others, others}, {defaults, defaults}, {command, filled}, {typed, typed},
	} {
		a := &admission{Server: w.nodes["h1"].server, st: w.agreed, q: c[0], info: apiv1.DomainInfo{Restored: &apiv1.RestoredOptions{ProtectRequest: saved}}}
		check.Must(t, a.useRestoredOptions())
		if !reflect.DeepEqual(a.q, c[1]) || len(a.ofRestore) > 0 {
			t.Errorf("got %+v and the warnings %q, want %+v", a.q, a.ofRestore, c[1])
		}
	}
}

func TestRestoredGuestIsProtectedWhileItBoots(t *testing.T) {
	probe := &apiv1.ProbeRequest{URL: "tcp://10.0.0.5:80"}
	w := restoredWorld(t, apiv1.ProtectRequest{
		Backup: "h1", Prefer: "gone", After: []string{"retired", "db1"}, Mode: core.Checkpoint, Probe: probe,
	})
	w.nodes["h1"].server.Host.Probe = func(context.Context, core.Probe) error {
		return apiv1.Failure(apiv1.CodeRefused, "", "connection refused")
	}
	_, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1", Probe: probe}, false)
	if !isCode(err, apiv1.CodeRefused) {
		t.Fatalf("got %v, want a refusal of the probe that the user has typed", err)
	}

	command := apiv1.ProtectRequest{Domain: "web1", Mode: core.Buffer, Explicit: apiv1.OptionKeys(nil)}
	p, err := w.client("h2").Protect(t.Context(), command, false)
	check.Must(t, err)
	if !p.Restored || p.Primary != "h1" || p.Mode != core.Checkpoint || p.Probe.URL != probe.URL ||
		p.Pinned != "" || p.Prefer != "" || !slices.Equal(p.After, []string{"db1"}) {
		t.Errorf("got %+v, want the mode, the probe and db1 from the backup", p)
	}
	for _, want := range []string{"--backup h1 from", "--prefer gone from", "--after retired from"} {
		if !strings.Contains(p.Warning, want) {
			t.Errorf("got the warning %q, want %q", p.Warning, want)
		}
	}
}

func TestProtectionTakesTheAutostartThatARestoreHasLeftOff(t *testing.T) {
	for _, autostart := range []bool{false, true} {
		w := restoredWorld(t, apiv1.ProtectRequest{})
		w.nodes["h1"].agent.domains["web1"].Restored.Autostart = autostart
		p, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1"}, false)
		if err != nil || p.Autostart != autostart {
			t.Errorf("got autostart = %t and %v, want %t", p.Autostart, err, autostart)
		}
	}
}

func TestBackupGivesNoConsent(t *testing.T) {
	w := riskyWorld(t, core.RiskLocalNetwork)
	info := w.nodes["h1"].agent.domains["web1"]
	info.Restored = &apiv1.RestoredOptions{Accept: core.Risks}
	w.nodes["h1"].agent.domains["web1"] = info

	if _, err := w.protectWeb1(t.Context(), core.Buffer); !isCode(err, apiv1.CodeRefused) {
		t.Fatalf("got %v, want a refusal for lack of consent", err)
	}
	_, err := w.protectWeb1(t.Context(), core.Buffer, core.RiskLocalNetwork)
	check.Must(t, err)
}

func TestRestoredGuestOutlivesItsPinnedHost(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{Backup: "h3"})
	w.set(func() { w.dead["h3"], w.live["h3"] = true, "silent" })

	p, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1"}, false)
	check.Must(t, err)
	if p.Backup != "h2" || p.Pinned != "" || !strings.Contains(p.Warning, "--backup h3 from the backup of web1 is left out: h3 is down") {
		t.Errorf("got %+v, want a replica on h2, and a warning about h3", p)
	}
}

func TestCheckNamesTheRestoredMode(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{Mode: core.Checkpoint})
	rows, err := w.client("h1").CheckGuestWith(t.Context(), "web1", client.CheckOptions{})
	check.Must(t, err)
	if !slices.ContainsFunc(rows, func(r apiv1.CheckResult) bool { return r.Detail == "checked for checkpoint mode" }) {
		t.Errorf("got %+v, want a row with the mode from the backup", rows)
	}
}

func TestCheckReturnsTheRestoredOptions(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{Mode: core.Checkpoint, Backup: "h3"})
	for query, backup := range map[string]string{"": "h3", "&mode=buffer&explicit=mode,backup": "h2"} {
		rows, err := client.Get[[]apiv1.CheckResult](t.Context(), w.client("h1"), "/v1/check?domain=web1"+query)
		check.Must(t, err)
		hasOptions := func(r apiv1.CheckResult) bool { return r.Restored != nil && r.Restored.Mode == core.Checkpoint }
		if !strings.HasSuffix(rows[0].Detail, "replicated to "+backup) || !slices.ContainsFunc(rows, hasOptions) {
			t.Errorf("%q: got %+v, want a replica on %s, and the options from the backup", query, rows, backup)
		}
	}
}

// A restore warns of a host that may start a second copy, also just after hamgr unprotect.
func TestAutostartIsUnknownUntilItIsRestored(t *testing.T) {
	for ended, known := range map[*core.Ended]bool{
		{UUID: "u", Primary: "h1", Autostart: true}: false,
		{UUID: "u", Primary: "h1"}:                  true,
		{UUID: "u", Primary: "h2", Autostart: true}: true,
		{UUID: "v", Primary: "h1", Autostart: true}: true,
	} {
		st := core.State{Ended: map[string]core.Ended{"web1": *ended}}
		list := withoutCopies(st, []apiv1.HostGuest{{Domain: "web1", UUID: "u", Node: "h1", Autostart: new(false)}})
		if got := list[0].Autostart != nil; got != known {
			t.Errorf("%+v: got a known setting: %t, want %t", ended, got, known)
		}
	}
}

func TestRestoredOptionsYieldToEachGivenValue(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{})
	for name, c := range map[string]struct{ given, saved, want apiv1.ProtectRequest }{
		"an epoch":          {apiv1.ProtectRequest{EpochMS: 70}, apiv1.ProtectRequest{EpochMS: 40}, apiv1.ProtectRequest{EpochMS: 70}},
		"an overlay":        {apiv1.ProtectRequest{Overlay: true}, apiv1.ProtectRequest{CopyShared: true}, apiv1.ProtectRequest{Overlay: true}},
		"no saved defaults": {apiv1.ProtectRequest{Mode: core.Buffer, Explicit: []string{}}, apiv1.ProtectRequest{}, apiv1.ProtectRequest{Mode: core.Buffer, Explicit: []string{}}},
		"values that are not the defaults": {
			apiv1.ProtectRequest{Mode: core.ModeRestart, OnLoss: core.OnLossRestart, Explicit: []string{}},
			apiv1.ProtectRequest{Mode: core.Checkpoint, OnLoss: core.OnLossStop},
			apiv1.ProtectRequest{Mode: core.ModeRestart, OnLoss: core.OnLossRestart, Explicit: []string{}},
		},
	} {
		c.given.Domain, c.want.Domain = "web1", "web1"
		a := &admission{Server: w.nodes["h1"].server, st: w.agreed, q: c.given, info: apiv1.DomainInfo{Restored: &apiv1.RestoredOptions{ProtectRequest: c.saved}}}
		if err := a.useRestoredOptions(); err != nil || !reflect.DeepEqual(a.q, c.want) {
			t.Errorf("%s: got %+v and %v, want %+v", name, a.q, err, c.want)
		}
	}
}

func TestInvalidOptionInABackupIsRefused(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{Mode: "unheard-of"})
	if _, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1"}, false); err == nil || !strings.Contains(err.Error(), "unheard-of") {
		t.Errorf("got %v, want a refusal of the mode", err)
	}
}

func TestAnswerSaysWhetherOptionsWereRestored(t *testing.T) {
	w := restoredWorld(t, apiv1.ProtectRequest{})
	w.nodes["h1"].agent.domains["web2"] = running("web2")
	for _, q := range []apiv1.ProtectRequest{{Domain: "web1", Explicit: apiv1.OptionKeys(apiv1.AllOptions())}, {Domain: "web2"}} {
		if p, err := w.client("h1").Protect(t.Context(), q, false); err != nil || p.Restored {
			t.Errorf("%s: got restored = %t and %v, want neither", q.Domain, p.Restored, err)
		}
	}
}

func TestBackupWithoutAPinAsksAboutNoHost(t *testing.T) {
	a := &admission{Server: &Server{View: func() core.View {
		return core.View{Dead: func(string) (bool, string) { return true, "unknown" }}
	}}}
	check.Must(t, a.checkRestoredPin(""))
}
