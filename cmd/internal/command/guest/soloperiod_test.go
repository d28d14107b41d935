package guest

import (
	"context"
	"io"
	"maps"
	"net/http"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func appAt(n *commandtest.Node) *app {
	return &app{&command.App{Out: io.Discard, ErrOut: io.Discard, URL: n.URL}}
}

func TestEndOfASoloPeriod(t *testing.T) {
	const change, health, status, watch, guests = "PATCH /v1/protections/web1", "GET /v1/health", "GET /v1/status",
		"GET /v1/protections/web1", "GET /v1/guests"
	type answers = map[string][]any
	cluster := func(phase core.Phase) apiv1.Status { return commandtest.Protection(phase, 2, nil) }
	guest := func(phase core.Phase) apiv1.Guest {
		return apiv1.Guest{ProtectionStatus: cluster(phase).Protections[0], AsOf: apiv1.AsOf(phase)}
	}
	off, failure := guest(core.Off).Protection, []any{apiv1.Failure(apiv1.CodeFailed, "", "it has failed")}
	listed := func(uuid, host string, running bool) []any {
		return []any{[]apiv1.HostGuest{{UUID: uuid, Node: host, Running: running}}}
	}

	for name, c := range map[string]struct {
		answers answers
		noWait  bool
		want    core.Phase // empty for an error
		waits   int
	}{
		"it runs":                  {answers: answers{change: {guest(core.Solo).Protection}, guests: failure}, want: core.Protected, waits: 1},
		"without waiting":          {answers: answers{change: {guest(core.Solo).Protection}}, noWait: true, want: core.Solo},
		"the request fails":        {answers: answers{change: failure}},
		"the wait fails":           {answers: answers{health: failure}, waits: 1},
		"the status fails":         {answers: answers{status: failure}, waits: 1},
		"it was reverted":          {want: core.Protected, waits: 1},
		"it stops once more":       {answers: answers{status: {cluster(core.Off), cluster(core.Protected)}}, want: core.Protected, waits: 2},
		"it keeps stopping":        {answers: answers{status: {cluster(core.Off)}}, want: core.Off, waits: maxRestarts},
		"it is off":                {answers: answers{guests: listed(off.UUID, off.Primary, false)}, want: core.Off},
		"another guest runs":       {answers: answers{guests: listed("other", off.Primary, true)}, want: core.Off},
		"a copy runs elsewhere":    {answers: answers{guests: listed(off.UUID, "h3", true)}, want: core.Off},
		"its start is not noticed": {answers: answers{watch: {guest(core.Off), failure[0]}}, want: core.Off},
	} {
		n := newNode(t)
		n.Answers = answers{
			change: {off}, guests: listed(off.UUID, off.Primary, true), watch: {guest(core.Off), guest(core.Solo)},
			health: {apiv1.Health{OK: true, Settled: true}}, status: {cluster(core.Protected)},
		}
		maps.Copy(n.Answers, c.answers)
		p, err := appAt(n).endSolo(t.Context(), "web1", waitOptions{wait: !c.noWait, timeout: check.Patience})
		if (err != nil) != (c.want == "") || err == nil && p.Phase != c.want || n.Count(health) != c.waits {
			t.Errorf("%s: got %q, %v and the requests %q, want %q after %d waits", name, p.Phase, err, n.Asked, c.want, c.waits)
		}
	}
}

func TestInterruptedWaitIsNoRestart(t *testing.T) {
	n, off := newNode(t), commandtest.Protection(core.Off, 2, nil).Protections[0].Protection
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{UUID: off.UUID, Node: off.Primary, Running: true}}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	serve := n.Config.Handler
	n.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/guests" {
			cancel()
		}
		serve.ServeHTTP(w, r)
	})
	if appAt(n).awaitRestart(ctx, off) {
		t.Error("got a restart, want none")
	}
}
