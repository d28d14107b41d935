package command

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestControlCharactersNeverReachTheTerminal(t *testing.T) {
	const text = "a\x1b[2J\r\x07\u009b\u202eb"
	n := newNode(t)
	s := commandtest.Protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason, p.Degraded = text, text })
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
