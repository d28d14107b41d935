package guest

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestModeCommand(t *testing.T) {
	n := newNode(t)
	wanted := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode, p.WantedMode = core.Buffer, core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	n.Want(t, 0, "web1 is now in checkpoint mode\n", "", "mode", "web1", "checkpoint")
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Buffer })}
	n.Want(t, 1, "", "web1 remains in buffer mode", "mode", "web1", "checkpoint")
}

// TestProtectChanges checks that protecting a protected guest changes only the options that were given.
func TestProtectChanges(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "do that", "web1 is already protected")}
	wanted := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.WantedMode = core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	for _, c := range []struct{ args, body string }{
		{"--anti-affinity=web --probe=tcp://web1:80", `{"probe":{"url":"tcp://web1:80","interval_ms":2000,"failures":3},"anti_affinity":"web"}`},
		{"--anti-affinity= --probe=", `{"probe":{"url":""},"anti_affinity":""}`},
		{"--epoch=10ms --max-pause=20 --on-loss=stop", `{"epoch_ms":10,"max_pause_percent":20,"on_loss":"stop"}`},
		{"--mode=checkpoint", `{"mode":"checkpoint"}`},
	} {
		n.Want(t, 0, "web1: options updated\n", "", append([]string{"protect", "web1"}, strings.Fields(c.args)...)...)
		if !slices.Contains(n.Asked, "PATCH /v1/protections/web1 "+c.body) {
			t.Errorf("%s: got the requests %v, want a PATCH with %s", c.args, n.Asked, c.body)
		}
		n.Asked = nil
	}

	n.Want(t, 4, "", "--backup cannot be changed", "protect", "web1", "--backup", "h3", "--epoch", "10ms")
	n.Want(t, 2, "", "invalid --max-pause 0", "protect", "web1", "--max-pause", "0")
	if n.Count("PATCH") > 0 {
		t.Errorf("got the requests %q, want no PATCH", n.Asked)
	}
	n.Answers["PATCH /v1/protections/web2"] = []any{apiv1.Failure(apiv1.CodeNotFound, "", "web2 is not protected")} // but the guest is protected, as web1
	n.Want(t, 4, "", "web1 is already protected\n", "protect", "web2", "--epoch", "10ms")
}

func TestRepeatedCopySharedKeepsTheConsentToNetworkDisks(t *testing.T) {
	status := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Accept = []string{core.RiskBlockDevice} })
	for args, body := range map[string]string{
		"--copy-shared --accept clock": `{"accept":["clock","block-device"]}`,
		"--accept clock":               `{"accept":["clock"]}`,
		"--copy-shared --accept=":      `{"accept":["block-device"]}`,
	} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "do that", "web1 is already protected")}
		n.Answers["GET /v1/status"], n.Answers["PATCH /v1/protections/web1"] = []any{status}, []any{status.Protections[0].Protection}
		n.Want(t, 0, "web1: options updated\n", "", strings.Fields("protect web1 "+args)...)
		if !slices.Contains(n.Asked, "PATCH /v1/protections/web1 "+body) {
			t.Errorf("%s: got the requests %v, want a PATCH with %s", args, n.Asked, body)
		}
	}
}

func TestConsentIsNotReplacedWhileItIsUnknown(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeRefused, "", "no answer")}
	a := &app{&command.App{Out: io.Discard, ErrOut: io.Discard, URL: n.URL}}
	cmd := a.protect()
	cmd.SetContext(t.Context())
	check.Must(t, cmd.Flags().Set("accept", core.RiskClock))
	q := apiv1.ProtectRequest{Domain: "web1", CopyShared: true, Accept: []string{core.RiskClock}}
	if err := a.changeOptions(cmd, q, waitOptions{}, nil); err == nil || n.Count("PATCH") > 0 {
		t.Errorf("got %v after %q, want an error and no change", err, n.Asked)
	}
}

func TestOtherOptionsAreChangedWithoutKnowingTheConsent(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeRefused, "", "no answer")}
	n.Answers["PATCH /v1/protections/web1"] = []any{core.Protection{}}
	a := &app{&command.App{Out: io.Discard, ErrOut: io.Discard, URL: n.URL}}
	cmd := a.protect()
	cmd.SetContext(t.Context())
	check.Must(t, cmd.Flags().Set("prefer", "h1"))
	q := apiv1.ProtectRequest{Domain: "web1", CopyShared: true, Prefer: "h1"}
	if err := a.changeOptions(cmd, q, waitOptions{}, nil); n.Count("PATCH") != 1 {
		t.Errorf("got %v after %q, want one change", err, n.Asked)
	}
}

// A script must be able to repeat hamgr protect, whether or not the guest has been off since.
func TestProtectCanBeRepeated(t *testing.T) {
	in := func(phase core.Phase) any {
		return commandtest.Protection(phase, 1, func(p *apiv1.ProtectionStatus) { p.Pinned, p.Input = "h2", true })
	}
	onShare := func(copied bool) []any {
		return []any{commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Shared, p.CopyShared = "/nas/a", copied })}
	}
	otherName := []any{apiv1.Status{Leader: "h1", Index: 9}}
	const protected, refused = "web1 is protected: h1 -> h2\n", "web1 is already protected\n  do that"
	failure, done := apiv1.Failure(apiv1.CodeFailed, "", "it is broken"), in(core.Protected)
	for name, c := range map[string]struct {
		args        string
		status      []any
		health      any
		code        int
		out, errOut string
	}{
		"it is protected":        {status: []any{done}, out: protected},
		"JSON":                   {args: "-o json", status: []any{done}, out: `"phase": "protected"`},
		"the same fixed options": {args: "--backup h2 --input on --copy-shared", status: []any{done}, out: protected},
		"another fixed option":   {args: "--backup h2 --input off", status: []any{done}, code: 4, errOut: "--input cannot be changed"},
		"no backup host":         {args: "--backup=", status: []any{done}, code: 4, errOut: "--backup cannot be changed"},
		"a flag is turned off":   {args: "--copy-shared=false", status: []any{done}, code: 4, errOut: "--copy-shared cannot be changed"},
		"unknown fixed options":  {args: "--input off", status: []any{failure}, code: 1, errOut: "it is broken"},
		"an unknown phase":       {status: []any{failure}, code: 1, errOut: "it is broken"},
		"it is copied":           {args: "--copy-shared", status: onShare(true), out: protected},
		"it is not copied":       {args: "--copy-shared", status: onShare(false), code: 4, errOut: "--copy-shared cannot be changed"},
		"it has overlays":        {args: "--overlay", status: onShare(false), out: protected},
		"it has no overlays":     {args: "--overlay", status: onShare(true), code: 4, errOut: "--overlay cannot be changed"},
		"another name's options": {args: "--input on", status: otherName, code: 4, errOut: refused},
		"it is syncing":          {status: []any{in(core.Syncing), done}, health: apiv1.Health{Settled: true}, out: protected},
		"no wait":                {args: "--wait=false", status: []any{in(core.Syncing)}, out: "web1 is getting a new replica\n"},
		"the wait fails":         {status: []any{in(core.Syncing), done}, health: failure, code: 1, errOut: "it is broken"},
		"it has no replica":      {status: []any{in(core.Solo)}, code: 4, errOut: refused},
		"it is lost":             {status: []any{in(core.Lost)}, code: 4, errOut: refused},
		"it has another name":    {status: otherName, code: 4, errOut: refused},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "do that", "web1 is already protected")}
			n.Answers["GET /v1/status"], n.Answers["GET /v1/health"] = c.status, []any{c.health}
			n.Want(t, c.code, c.out, c.errOut, strings.Fields("protect web1 "+c.args)...)
			if n.Count("PATCH") > 0 || c.health == nil && n.Count("GET /v1/health") > 0 {
				t.Errorf("got the requests %q, want no change and no needless wait", n.Asked)
			}
		})
	}
}

// A script that retries an interrupted hamgr protect repeats its options too.
func TestProtectWithOptionsWaitsForASync(t *testing.T) {
	mode := func(p *apiv1.ProtectionStatus) { p.Mode = core.Buffer }
	syncing, done := commandtest.Protection(core.Syncing, 1, mode), commandtest.Protection(core.Protected, 1, mode)
	failure, settled := apiv1.Failure(apiv1.CodeFailed, "", "it is broken"), apiv1.Health{Settled: true}
	for name, c := range map[string]struct {
		args           string
		status, health any
		code           int
		out, errOut    string
	}{
		"it waits":           {args: "--accept clock", status: done, health: settled, out: `"phase": "protected"`},
		"no wait":            {args: "--mode checkpoint --wait=false", out: `"phase": "syncing"`},
		"the wait fails":     {args: "--accept clock", status: done, health: failure, code: 1, errOut: "it is broken"},
		"the mode is denied": {args: "--mode checkpoint", status: syncing, health: settled, code: 1, errOut: "remains in buffer mode"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "", "web1 is already protected")}
			n.Answers["PATCH /v1/protections/web1"] = []any{syncing.Protections[0].Protection}
			n.Answers["GET /v1/status"], n.Answers["GET /v1/health"] = []any{c.status}, []any{c.health}
			if c.code == 0 {
				c.args += " -o json"
			}
			n.Want(t, c.code, c.out, c.errOut, strings.Fields("protect web1 "+c.args)...)
		})
	}
}

func TestProtectPrintsAListOnlyForSeveralGuests(t *testing.T) {
	for guests, want := range map[string]string{"web1": "{", "web1 db1": "["} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Protection: core.Protection{Owner: core.Owner{Phase: core.Off}}}}
		code, out, errOut := n.Hamgr(t, strings.Fields("protect -o json --wait=false "+guests)...)
		if code != 0 || !strings.HasPrefix(out, want) {
			t.Errorf("%s: got exit code %d and %q, want a document that begins with %s", guests, code, out+errOut, want)
		}
	}
}
