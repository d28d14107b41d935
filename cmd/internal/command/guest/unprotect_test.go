package guest

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// libvirt ignores virsh autostart --disable while hamgr keeps autostart off, so hamgr cannot notice that command.
func TestUnprotectMentionsAutostart(t *testing.T) {
	n := newNode(t)
	n.Answers["DELETE /v1/protections/web1"] = []any{map[string]any{"domain": "web1", "autostart": true}}
	n.Want(t, 0, "virsh autostart --disable", "", "unprotect", "web1")
}

func TestUnprotectClaimsOnlyAMergeThatHappens(t *testing.T) {
	overlay := []apiv1.DiskFile{{Target: "vda", Newest: "/disks/1/vda.qcow2", Own: true}}
	for name, c := range map[string]struct {
		phase core.Phase
		disks *apiv1.GuestDisks // nil if the host does not answer
		want  string
	}{
		"running":              {core.Protected, &apiv1.GuestDisks{Running: true, Disks: overlay}, "are being merged"},
		"just stopped":         {core.Protected, &apiv1.GuestDisks{Disks: overlay}, "have not been merged"},
		"running, no answer":   {core.Solo, nil, "are being merged"},
		"off, no answer":       {core.Off, nil, "Start it on h1"},
		"lost, no answer":      {core.Lost, nil, "have not been merged"},
		"it has never started": {core.Off, &apiv1.GuestDisks{}, "web1 is no longer protected\n"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["DELETE /v1/protections/web1"] = []any{
				map[string]any{"domain": "web1", "primary": "h1", "phase": c.phase, "shared_disks": "NFS"},
			}
			if c.disks != nil {
				n.Answers["GET /v1/guests/web1/disks"] = []any{c.disks}
			}
			n.Want(t, 0, c.want, "", "unprotect", "web1")
		})
	}
}

func TestUnprotectSeveralGuests(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{map[string]any{"index": 1, "protections": []map[string]any{{"domain": "a"}, {"domain": "b"}}}}
	n.Answers["DELETE /v1/protections/b"] = []any{map[string]any{"domain": "b"}}
	n.Want(t, 3, "", "nothing was changed", "unprotect", "b", "typo")

	n.Answers["DELETE /v1/protections/a"] = []any{map[string]any{"domain": "a"}}
	n.Want(t, 0, "a is no longer protected\nb is no longer protected\n", "", "unprotect", "a", "b")
}

func TestUnprotectOfSeveralGuestsNeedsAllTheirNames(t *testing.T) {
	for want, status := range map[string]any{
		"the disk is full":                     apiv1.Failure(apiv1.CodeFailed, "", "the disk is full"),
		"has not loaded the cluster state yet": map[string]any{"node": "h1"},
		"nothing was changed":                  map[string]any{"index": 1},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{status}
		code, _, errOut := n.Hamgr(t, strings.Fields("unprotect g1 g2 g3 g4 g5 g6")...)
		if code == 0 || !strings.Contains(errOut, want) || strings.Contains(errOut, "g6") || n.Count("DELETE") > 0 {
			t.Errorf("got exit code %d, %q and the requests %q, want %q and no change", code, errOut, n.Asked, want)
		}
	}
}

func unprotectInTerminal(t *testing.T, args, typed string) (int, string) {
	return answerInTerminal(t, "unprotect "+args, typed)
}

// answerInTerminal returns the exit code and the prompts, with single spaces between their words.
func answerInTerminal(t *testing.T, line, typed string) (int, string) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	_, err = io.WriteString(person, typed)
	check.Must(t, err)

	a := &command.App{Out: io.Discard, ErrOut: tty}
	root := a.Root(AllCommands)
	root.SetIn(tty)
	code := a.Run(t.Context(), root, strings.Fields(line))
	tty.Close()
	shown, _ := io.ReadAll(person) // It ends with an error, because tty is closed.
	return code, strings.Join(strings.Fields(string(shown)), " ")
}

func TestUnprotectShowsTheWarningOfItsAction(t *testing.T) {
	s := commandtest.Protection(core.Lost, 1, func(p *apiv1.ProtectionStatus) { p.Backup, p.Former = "", "h2" })
	s.Assess()
	want := s.Protections[0].Actions.Unprotect.Warning
	n := newNode(t)
	n.Answers["GET /v1/status"], n.Answers["DELETE /v1/protections/web1"] = []any{s}, []any{s.Protections[0].Protection}
	for _, flags := range []string{"", "--force", "--yes"} {
		_, shown := unprotectInTerminal(t, "web1 "+flags+" --url "+n.URL, "y\n")
		if before, _, _ := strings.Cut(shown, "Continue?"); !strings.Contains(before, want) || strings.Count(shown, want) != 1 {
			t.Errorf("%q: got %q, want %q once, before any question", flags, shown, want)
		}
	}

	n.Answers[planCheck] = []any{struct{}{}}
	file := filepath.Join(t.TempDir(), "guests.yaml")
	check.Must(t, os.WriteFile(file, []byte("guests: {}"), 0o600))
	n.Want(t, 0, "", want, "apply", file, "--prune", "--dry-run")
}

func TestUnprotectAsksBeforeItDeletesWhatMayBeTheOnlyCopy(t *testing.T) {
	for _, c := range []struct {
		line, typed    string
		phase          core.Phase
		asks, proceeds bool
	}{
		{"web1", "n\n", core.Protected, false, true},
		{"web1", "n\n", core.Lost, true, false},
		{"web1", "y\n", core.Lost, true, true},
		{"web1 --force", "n\n", core.Protected, true, false},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(c.phase, 1, nil)}
		n.Answers["DELETE /v1/protections/web1"] = []any{map[string]any{"domain": "web1"}}
		code, shown := unprotectInTerminal(t, c.line+" --url "+n.URL, c.typed)
		asked := strings.Contains(shown, "may be the only copy")
		if asked != c.asks || (code == 0) != c.proceeds || (n.Count("DELETE") > 0) != c.proceeds {
			t.Errorf("%+v: got exit code %d, %q and the requests %q", c, code, shown, n.Asked)
		}
	}
}

func TestUnprotectWithADiskMove(t *testing.T) {
	full := apiv1.Failure(apiv1.CodeFailed, "", "the pool is full")
	moved := map[string]any{"domain": "web1", "node": "h1", "done": true, "disks": []map[string]any{{"target": "vda"}}}
	ended := map[string]any{"domain": "web1"}
	for name, c := range map[string]struct {
		moves         []any // the plan, and then the move
		unprotect     any
		code, deletes int
		want          string
	}{
		"moved":           {[]any{moved}, ended, 0, 1, "web1 is no longer protected\nvda of web1 is"},
		"no plan":         {[]any{full}, ended, 1, 0, "the pool is full"},
		"not moved":       {[]any{moved, full}, ended, 1, 1, "no longer protected, but its disks were not moved"},
		"still protected": {[]any{moved}, apiv1.Failure(apiv1.CodeConflict, "", "it is off"), 4, 1, "it is off"},
	} {
		n := newNode(t)
		n.Answers["POST /v1/guests/web1/disk-move"] = c.moves
		n.Answers["DELETE /v1/protections/web1"] = []any{c.unprotect}
		code, out, errOut := n.Hamgr(t, "unprotect", "web1", "--disks", "/pool")
		if code != c.code || n.Count("DELETE") != c.deletes || !strings.Contains(out+errOut, c.want) {
			t.Errorf("%s: got exit code %d, %q and the requests %q, want %q", name, code, out+errOut, n.Asked, c.want)
		}
	}
}

func TestUnprotectSaysOnlyWhatApplies(t *testing.T) {
	overlay := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.qcow2", Own: true}
	raw := apiv1.DiskFile{Target: "vda", Newest: "/disks/1/vda.raw", Format: "raw", Own: true}
	for name, c := range map[string]struct {
		disks, copyShared, running bool
		shared                     string
		disk                       apiv1.DiskFile
		lines                      int
		want                       string
	}{
		"no disks":      {disk: raw, lines: 1},
		"local disks":   {disk: overlay, disks: true, lines: 1},
		"in disk_dir":   {disk: raw, disks: true, lines: 3, want: "Its disk vda is /disks/1/vda.raw"},
		"a copied disk": {disk: overlay, shared: "NFS", copyShared: true, lines: 1},
		"no overlay":    {disk: raw, shared: "NFS", lines: 1},
		"off":           {disk: overlay, shared: "NFS", lines: 2, want: "have not been merged"},
		"running":       {disk: overlay, shared: "NFS", running: true, lines: 3, want: "The merge waits"},
	} {
		n := newNode(t)
		var p core.Protection
		p.Disks, p.Shared, p.CopyShared = c.disks, c.shared, c.copyShared
		n.Answers["DELETE /v1/protections/web1"] = []any{p}
		n.Answers["GET /v1/guests/web1/disks"] = []any{apiv1.GuestDisks{Running: c.running, Disks: []apiv1.DiskFile{c.disk}}}
		code, out, _ := n.Hamgr(t, "unprotect", "web1")
		if code != 0 || !strings.HasPrefix(out, "web1 is no") || strings.Count(out, "\n") != c.lines || !strings.Contains(out, c.want) {
			t.Errorf("%s: got exit code %d and %q, want %d lines with %q", name, code, out, c.lines, c.want)
		}
	}
}
