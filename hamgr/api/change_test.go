package api

import (
	"errors"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestChange: the options change, and the generation stays: no session ends for it.
func TestChange(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	_, err := w.change(t, apiv1.ChangeRequest{MaxPause: 20})
	wantError(t, err, apiv1.CodeNotFound, 3, "web1 is not protected")
	protected(t, w)
	web, none := "web", ""
	probe := core.Probe{URL: "tcp://web1:80", Interval: 2 * time.Second, Timeout: time.Second, Failures: 3}
	want := w.agreed.Protections["web1"]
	for _, c := range []struct {
		q      apiv1.ChangeRequest
		change func(*core.Protection)
	}{
		{apiv1.ChangeRequest{MaxPause: 20}, func(p *core.Protection) { p.MaxPause = 20 }},
		{apiv1.ChangeRequest{EpochMS: 10}, func(p *core.Protection) { p.Epoch, p.MaxPause = 10*time.Millisecond, 0 }},
		{apiv1.ChangeRequest{AntiAffinity: &web}, func(p *core.Protection) { p.AntiAffinity = web }},
		{apiv1.ChangeRequest{Probe: &apiv1.ProbeRequest{URL: probe.URL}, Mode: core.Checkpoint}, func(p *core.Protection) { p.Probe, p.WantedMode = probe, core.Checkpoint }},
		{apiv1.ChangeRequest{OnLoss: core.OnLossRestart}, func(p *core.Protection) { p.OnLoss = core.OnLossRestart }},
		{apiv1.ChangeRequest{AntiAffinity: &none, Probe: &apiv1.ProbeRequest{}}, func(p *core.Protection) { p.AntiAffinity, p.Probe = "", core.Probe{} }},
	} {
		c.change(&want)
		got, err := w.change(t, c.q)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: %v\n%+v\n%+v", c.q, err, got, want)
		}
	}
	if e := w.agreed.Events[len(w.agreed.Events)-1]; e.Cause != "probe none, anti-affinity none, asked by operator on h2" {
		t.Errorf("%+v", e)
	}
	if d := w.agreed.Definitions["web1"]; !strings.Contains(d, "<name>web1</name>") {
		t.Errorf("to be restarted from %q", d)
	}
	if _, err := w.change(t, apiv1.ChangeRequest{OnLoss: core.OnLossStop}); err != nil || len(w.agreed.Definitions) > 0 {
		t.Errorf("%v; its definition, with secrets, is still there: %v", err, w.agreed.Definitions)
	}
}

// TestChangeEndsTheAlarm of a probe that is not asked any more.
func TestChangeEndsTheAlarm(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	w.must(t, core.Command{Kind: core.ProbeFailed, Domain: "web1", Generation: 1, Cause: "connection refused"})
	if p, err := w.change(t, apiv1.ChangeRequest{Probe: &apiv1.ProbeRequest{}}); err != nil || p.ProbeFailed != "" {
		t.Errorf("%+v, %v", p, err)
	}
	if e := w.agreed.Events[len(w.agreed.Events)-1]; e.Kind != core.ProbePassed || e.Cause != "its probe was changed, asked by operator on h2" {
		t.Errorf("%+v", e)
	}
}

// TestChangeRefused: one option that cannot be changes nothing, nor do those beside it.
func TestChangeRefused(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	if _, err := w.change(t, apiv1.ChangeRequest{Probe: &apiv1.ProbeRequest{URL: "tcp://web1:80"}}); err != nil {
		t.Fatal(err)
	}
	w.nodes["h1"].agent.probe = errors.New("connection refused")
	web, long, back, day := "web", strings.Repeat("x", 65), -1, 24*60*60+1
	before := w.agreed.Index
	for _, c := range []struct {
		q    apiv1.ChangeRequest
		code string
		exit int
		word string
	}{
		{apiv1.ChangeRequest{}, apiv1.CodeBadRequest, 2, "no option to change was given for web1"},
		{apiv1.ChangeRequest{AntiAffinity: &web, Mode: "fast"}, apiv1.CodeBadRequest, 2, `unknown mode "fast"`},
		{apiv1.ChangeRequest{AntiAffinity: &web, OnLoss: "reboot"}, apiv1.CodeBadRequest, 2, `unknown on-loss policy "reboot"`},
		{apiv1.ChangeRequest{Mode: core.Checkpoint, EpochMS: 1}, apiv1.CodeBadRequest, 2, "invalid epoch of 1 ms"},
		{apiv1.ChangeRequest{Mode: core.Checkpoint, MaxPause: 90}, apiv1.CodeBadRequest, 2, "max-pause of 90%"},
		{apiv1.ChangeRequest{AntiAffinity: &long}, apiv1.CodeBadRequest, 2, "invalid anti-affinity group"},
		{apiv1.ChangeRequest{Probe: &apiv1.ProbeRequest{URL: "ping"}}, apiv1.CodeBadRequest, 2, `probe "ping"`},
		{apiv1.ChangeRequest{SoloSeconds: &back, AntiAffinity: &web}, apiv1.CodeBadRequest, 2, "paused for at most 24h0m0s"},
		{apiv1.ChangeRequest{SoloSeconds: &day}, apiv1.CodeBadRequest, 2, "paused for at most 24h0m0s"},
		{apiv1.ChangeRequest{EpochMS: 500}, apiv1.CodeBadRequest, 2, "invalid probe timeout 1s"},
		{apiv1.ChangeRequest{Mode: core.Checkpoint, Probe: &apiv1.ProbeRequest{URL: "tcp://web1:81"}}, apiv1.CodeRefused, 1, "the probe of web1 from h1 failed"},
	} {
		_, err := w.change(t, c.q)
		wantError(t, err, c.code, c.exit, c.word)
	}
	if w.agreed.Index != before {
		t.Errorf("changed: %+v", w.agreed.Protections["web1"])
	}
}

// TestSolo: a guest is without a replica for the time that was asked for, or until somebody ends it.
func TestSolo(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	hour := 60 * 60
	p, err := w.change(t, apiv1.ChangeRequest{SoloSeconds: &hour})
	if left := time.Until(p.Alone); err != nil || left > time.Hour || left < time.Hour/2 {
		t.Errorf("%v, %v", p.Alone, err)
	}
	if p, err = w.change(t, apiv1.ChangeRequest{SoloSeconds: new(int)}); err != nil || !p.Alone.IsZero() {
		t.Errorf("%v, %v", p.Alone, err)
	}
}

func (w *world) change(t *testing.T, q apiv1.ChangeRequest) (p core.Protection, err error) {
	t.Helper()
	err = w.client("h2").Do(t.Context(), http.MethodPatch, "/v1/protections/web1", q, &p)
	return p, err
}
