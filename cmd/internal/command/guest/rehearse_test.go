package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestRehearsalsAsJSON(t *testing.T) {
	passed, refused := apiv1.Rehearsal{Done: true}, apiv1.Failure(apiv1.CodeConflict, "", "it is busy")
	for _, c := range []struct {
		guests string
		answer any
		code   int
		begins string
	}{
		{"web1", passed, 0, "{"},
		{"web1", refused, 4, "{\n  \"error\""},
		{"--all", passed, 0, "[\n"},
		{"--all", refused, 4, "[]"},
		{"web1 web1", passed, 0, "[\n"},
		{"web1 web1", refused, 4, "[]"},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
		n.Answers["POST /v1/protections/web1/rehearsal"] = []any{c.answer}
		code, out, _ := n.Hamgr(t, strings.Fields("rehearse -o json "+c.guests)...)
		if code != c.code || !strings.HasPrefix(out, c.begins) {
			t.Errorf("%s, %v: got exit code %d and %q, want %d and %q", c.guests, c.answer, code, out, c.code, c.begins)
		}
	}
}
