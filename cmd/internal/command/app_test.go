package command

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestErrors checks that each error prints one line with the cause and one with advice, and sets the exit code.
func TestErrors(t *testing.T) {
	for code, exit := range map[string]int{apiv1.CodeFailed: 1, apiv1.CodeRefused: 1, apiv1.CodeBadRequest: 2, apiv1.CodeNotFound: 3, apiv1.CodeConflict: 4,
		apiv1.CodeUnreachable: 5, apiv1.CodeUnknown: 5, "wrong-phase": 4, "from the future": 1} {
		n := newNode(t)
		n.Answers["POST /v1/protections/web1/failover"] = []any{apiv1.Failure(code, "do that", "it is so\nand so")}
		_, out, errOut := n.Hamgr(t, "failover", "web1")
		n.Want(t, exit, "", "", "failover", "web1")
		if out != "" || errOut != "hamgr: it is so; and so\n  do that\n" {
			t.Errorf("%s: got the output %q and the error %q, want only a message and its advice", code, out, errOut)
		}
	}
	var out, errOut bytes.Buffer
	if code := run(t.Context(), []string{"status", "--socket", filepath.Join(t.TempDir(), "s")}, &out, &errOut); code != 5 || !strings.Contains(errOut.String(), "cannot connect") {
		t.Errorf("got exit code %d and %q, want 5 and a connection error", code, errOut.String())
	}
}
