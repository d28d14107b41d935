package guest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

const planCheck = "POST /v1/plan-check"

// applyTo returns a node that protects web1 and db1, and the path of a file with the given text.
func applyTo(t *testing.T, text string) (*commandtest.Node, string) {
	n := newNode(t)
	s := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Input, p.MaxPause = true, apiv1.DefaultMaxPause })
	db1 := s.Protections[0]
	db1.Domain = "db1"
	s.Protections = append(s.Protections, db1)
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers[planCheck] = []any{apiv1.PlanStepResult{}}
	n.Answers["PATCH /v1/protections/db1"] = []any{db1.Protection}
	n.Answers["DELETE /v1/protections/web1"] = []any{struct{}{}}
	file := filepath.Join(t.TempDir(), "guests.yaml")
	check.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return n, file
}

func wantChanges(t *testing.T, n *commandtest.Node, want ...string) {
	t.Helper()
	var got []string
	for _, request := range n.Asked {
		if method, _, _ := strings.Cut(request, " "); method != "GET" && !strings.HasPrefix(request, planCheck) {
			got = append(got, method)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the changes %v, want %v", got, want)
	}
}

func TestApplyChecksEverythingFirst(t *testing.T) {
	n, file := applyTo(t, "guests: {db1: {anti_affinity: db}, wbe1: {}}")
	missing := apiv1.Failure(apiv1.CodeNotFound, "", "no host has a guest wbe1")
	for _, flag := range []string{"--dry-run", "--yes"} {
		n.Answers[planCheck] = []any{apiv1.PlanStepResult{}, missing, apiv1.PlanStepResult{}}
		n.Want(t, 3, "", "nothing was changed: cannot protect wbe1", "apply", file, "--prune", flag)
	}
	wantChanges(t, n)
}

func TestApplyChecksNamesForAViewer(t *testing.T) {
	n, file := applyTo(t, "guests: {db1: {anti_affinity: db}, wbe1: {}}")
	n.Answers[planCheck] = []any{apiv1.Failure(apiv1.CodeForbidden, "", "ann is a viewer")}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{Domain: "web1"}, {Domain: "db1"}}}
	n.Want(t, 3, "", "nothing was changed: cannot protect wbe1", "apply", file, "--prune")
	wantChanges(t, n)
}

func TestApplyAddsUpMemory(t *testing.T) {
	n, file := applyTo(t, "guests: {a: {}, b: {}, c: {}}")
	n.Answers[planCheck] = []any{apiv1.PlanStepResult{Backup: "h2", MemoryBytes: 100}}
	n.Want(t, 0, "+ protect c", "", "apply", file, "--dry-run")
	if got, want := n.Asked[len(n.Asked)-1], `"reserved_bytes":{"h2":200}`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestApplyUnprotectsLast(t *testing.T) {
	n, file := applyTo(t, "guests: {db1: {anti_affinity: db}}")
	n.Want(t, 0, "web1 is no longer protected", "", "apply", file, "--prune")
	wantChanges(t, n, "PATCH", "DELETE")

	n.Asked = nil
	n.Answers["PATCH /v1/protections/db1"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "h1 is down")}
	n.Want(t, 5, "web1 stays protected", "h1 is down", "apply", file, "--prune")
	wantChanges(t, n, "PATCH")
}

func TestApplyWarnsOfIgnoredOptions(t *testing.T) {
	n, file := applyTo(t, "guests: {db1: {max_restarts: 0}}")
	n.Want(t, 0, "", "max_restarts: 0 is ignored", "apply", file)
}

func TestApplyPrintsOneResultAsJSON(t *testing.T) {
	n, file := applyTo(t, "guests: {db1: }")
	code, out, errOut := n.Hamgr(t, "apply", file, "--prune", "-o", "json")
	if code != 0 || !json.Valid([]byte(out)) || !strings.Contains(out, `"steps"`) {
		t.Errorf("got exit code %d, %q and %q, want one document with the steps", code, out, errOut)
	}
	wantChanges(t, n, "DELETE")
}
