package move

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestMoveAndStart checks that both commands explain why they do not apply to a guest, before they change anything.
func TestMoveAndStart(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections/web1/failover"] = []any{core.Protection{
		Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Generation: 2},
	}}
	there := commandtest.Protection(core.Protected, 1, nil)
	there.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h3"}}}
	n.Answers["GET /v1/status"] = []any{there}
	n.Want(t, 3, "", "no host named \"h9\"\n", "move", "web1", "h9")
	n.Want(t, 3, "", "Web1 is not protected\n  did you mean web1? Names are case-sensitive.\n", "status", "Web1")
	n.Want(t, 4, "", "cannot start web1: it is already protected on h1\n", "start", "web1")
	n.Want(t, 3, "", "web2 is not protected", "start", "web2")
	if n.Count("POST") > 0 {
		t.Errorf("got the requests %q, want no POST", n.Asked)
	}

	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "move", "web1", "h2")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "start", "web1", "--lose-newer-writes")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Lost, 1, nil)}
	n.Want(t, 4, "", "cannot move web1: it is lost and not running\n  run hamgr start web1 to start it\n", "move", "web1")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "start", "web1")
	if want := []string{`{"consent":{"all":{"sync":true}}}`, `{"lose_newer_writes":true}`, "{}"}; n.Count("POST /v1/protections") != 3 ||
		!slices.Equal(slices.DeleteFunc(commandtest.Bodies(n.Asked), func(b string) bool { return b == `{"move":"web1"}` }), want) {
		t.Errorf("got the requests %q, want the bodies %q", n.Asked, want)
	}
}

// answerLeftBehind has web1 on h1 with its replica on h2, and an image on each of h1, h2 and h3.
func answerLeftBehind(n *commandtest.Node, change func(*apiv1.ProtectionStatus)) {
	answerWork(n, harmlessPlan)
	s := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Disks = true; change(p) })
	s.Node = "h1"
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/left-behind"] = []any{[]apiv1.LeftBehind{
		{Host: "h1", Domain: "web1", Images: []string{"/a"}, Command: "bring", Snapshots: []string{"one"}},
		{Host: "h2", Domain: "web2", Images: []string{"/b"}},
		{Host: "h3", Unknown: "it is down"},
		{Host: "h4", Domain: "web1", Snapshots: []string{"two"}},
	}}
}

func TestMoveSaysWhatStaysBehind(t *testing.T) {
	const snapshots, all = "one", "/a bring one down two"
	for name, c := range map[string]struct {
		change      func(*apiv1.ProtectionStatus)
		flags, want string
	}{
		"for good":              {func(*apiv1.ProtectionStatus) {}, "", all},
		"a dry run":             {func(*apiv1.ProtectionStatus) {}, "--dry-run", all},
		"to its preferred host": {func(p *apiv1.ProtectionStatus) { p.Prefer = "h2" }, "", all},
		"it prefers another":    {func(p *apiv1.ProtectionStatus) { p.Prefer = "h1" }, "", snapshots},
		"it keeps its host":     {func(*apiv1.ProtectionStatus) {}, "--keep-home", snapshots},
		"it has no disks":       {func(p *apiv1.ProtectionStatus) { p.Disks = false }, "", ""},
	} {
		n := newNode(t)
		answerLeftBehind(n, c.change)
		code, out, errOut := n.Hamgr(t, strings.Fields("move web1 -o json "+c.flags)...)
		for _, text := range []string{out, errOut} {
			got := strings.Join(regexp.MustCompile(`/a|/b|\b(bring|one|two|down)\b`).FindAllString(strings.ReplaceAll(text, "to bring", ""), -1), " ")
			if code != 0 || !slices.Equal(slices.Sorted(strings.FieldsSeq(got)), slices.Sorted(strings.FieldsSeq(c.want))) {
				t.Errorf("%s: got the exit code %d and %q, want %q in it", name, code, text, c.want)
			}
		}
	}

	n := newNode(t)
	answerLeftBehind(n, func(*apiv1.ProtectionStatus) {})
	n.Answers["GET /v1/left-behind"] = []any{[]apiv1.LeftBehind{{Host: "h1", Domain: "web1", Images: []string{"/a"}}}}
	if _, out, _ := n.Hamgr(t, "move", "web1", "--keep-home", "--dry-run", "-o", "json"); strings.Contains(out, "left_behind") {
		t.Errorf("got %s for a guest that returns and has no snapshots, want nothing left behind", out)
	}
	n.Answers["POST /v1/protections/web1/failover"] = []any{apiv1.Failure(apiv1.CodeConflict, "", "it is busy")}
	n.Want(t, 4, "", "it is busy", "move", "web1")
	n.Want(t, 4, "", "it is busy", "failover", "web1", "--yes")

	answerLeftBehind(n, func(p *apiv1.ProtectionStatus) { p.Backup = "" })
	n.Answers["GET /v1/left-behind"] = []any{apiv1.Failure(apiv1.CodeFailed, "", "no answer")}
	n.Want(t, 0, "", "stay on its hosts: no answer", "move", "web1", "--dry-run")
}

func TestDrainSaysWhatStaysBehind(t *testing.T) {
	n := newNode(t)
	answerLeftBehind(n, func(*apiv1.ProtectionStatus) {})
	n.Want(t, 0, "", "The own images of web1 (with snapshots), web2, web1 (with snapshots) stay on h1.", "drain", "h1", "--dry-run")
	n.Want(t, 0, `"left_behind"`, "stay on h3: it is down", "drain", "h1", "--dry-run", "-o", "json")
	n.Want(t, 0, "", "", "drain", "h1", "--dry-run", "--until-restart")
	answerLeftBehind(n, func(p *apiv1.ProtectionStatus) { p.Disks = false })
	n.Want(t, 0, "", "", "drain", "h1", "--dry-run")
	if got := n.Count("GET /v1/left-behind"); got != 2 {
		t.Errorf("got %d requests, want none for a restart, or without disks", got)
	}

	answerLeftBehind(n, func(*apiv1.ProtectionStatus) {})
	n.Answers["GET /v1/left-behind"] = []any{[]apiv1.LeftBehind{}}
	if _, _, errOut := n.Hamgr(t, "drain", "h1", "--dry-run"); strings.Contains(errOut, "own images") {
		t.Errorf("got %q for a host without images, want no note", errOut)
	}
}

func TestCancellationPromisesOnlyWhatItCanKeep(t *testing.T) {
	const stays = "The move was cancelled, and web1 stays on h1.\n"
	for name, c := range map[string]struct {
		mode   core.Mode
		moving bool
		want   string
	}{
		"a copy in restart mode":    {mode: core.ModeRestart, want: stays},
		"a handover in buffer mode": {mode: core.Buffer, moving: true, want: stays},
		"a handover in restart mode": {
			mode: core.ModeRestart, moving: true,
			want: "The move was cancelled, and web1 stays on h1, unless it is already shutting down for a reboot. " +
				"In that case, it still boots on h2.\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			before := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Mode, p.Moving = c.mode, c.moving })
			after := commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Mode = c.mode })
			n.Answers["GET /v1/status"] = []any{before}
			n.Answers["DELETE /v1/protections/web1/failover"] = []any{after.Protections[0].Protection}

			n.Want(t, 0, c.want, "", "move", "web1", "--cancel")
		})
	}
}
