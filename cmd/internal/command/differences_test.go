package command

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestCheckMarksNotes(t *testing.T) {
	if got := checkVerdict(apiv1.CheckResult{OK: true, Note: true, Advice: "use hamgr move"}); got != "note" {
		t.Errorf("got the result %q for a note", got)
	}
}

func TestSoloAsksWhetherTheGuestCanBeProtectedAgain(t *testing.T) {
	const change = "PATCH /v1/protections/web1"
	n := newNode(t)
	var queries []string
	serve := n.Config.Handler
	n.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPatch {
			queries = append(queries, r.URL.RawQuery)
		}
		serve.ServeHTTP(w, r)
	})
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, nil)}
	n.Answers[change] = []any{apiv1.Failure(apiv1.CodeRefused, "", "web1 keeps its replica")}
	n.Want(t, 1, "", "web1 keeps its replica", "solo", "web1")
	n.Want(t, 1, "", "", "solo", "web1", "--force")
	code, out, errOut := n.Hamgr(t, "solo", "web1", "--url", n.URL, "--", "echo", "ran")
	if code != exitNotRun || out != "" || strings.Contains(errOut, "not protected again") {
		t.Errorf("got the exit code %d and %q, %q", code, out, errOut)
	}
	if want := []string{"keep-protectable", "", "keep-protectable"}; !slices.Equal(queries, want) {
		t.Errorf("got the queries %q, want %q", queries, want)
	}
}
