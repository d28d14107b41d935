package main

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// newRepository returns a working tree with one commit, and without a record.
func newRepository(t *testing.T) worktree {
	tree := worktree(t.TempDir())
	shell(t, tree, "git init -q && git config user.name test && git config user.email test@example.com && "+
		"mkdir -p test/soak && echo code >code && git add . && git commit -qm first")
	return tree
}

func shell(t *testing.T, tree worktree, command string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir = string(tree)
	cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestOnlyUnmodifiedCodeIsRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		before, during string
		want           bool
	}{
		"a clean tree":                  {"", "", true},
		"a changed record":              {"echo '#' >" + recordFile, "", true},
		"the record is committed":       {"echo '#' >" + recordFile, "git add . && git commit -qm record", true},
		"a changed file":                {"echo more >>code", "", false},
		"a new file":                    {"touch new", "", false},
		"a change that is later undone": {"echo more >>code", "git checkout -q code", false},
		"a change during the job":       {"", "echo more >>code", false},
		"a commit during the job":       {"", "echo more >>code && git commit -qam second", false},
		"the tested commit vanishes": {
			"", "old=$(git rev-parse HEAD | sed 's,..,&/,'); git commit -q --amend -m new; rm -f .git/objects/$old", false,
		},
		"no repository": {"rm -rf .git && touch .git", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			tree := newRepository(t)
			want := ""
			if c.want {
				want = shell(t, tree, "git rev-parse HEAD")
			}
			shell(t, tree, c.before)
			j := &job{name: "a", args: func(uint32) []string {
				return []string{"env", "-C", string(tree), "GIT_CONFIG_GLOBAL=/dev/null", "sh", "-c", c.during}
			}}
			var printed strings.Builder
			s := soak{tree: tree, out: t.TempDir(), to: &printed, jobs: []*job{j}}
			check.Must(t, s.once(t.Context()))

			r, err := readRecord(s.recordPath())
			check.Must(t, err)
			if got := r["a"].commit; got != want || strings.Contains(printed.String(), "not recorded") == c.want {
				t.Errorf("got commit %q and output %q, want commit %q", got, printed.String(), want)
			}
		})
	}
}

func TestRecordForgetsRemovedJobs(t *testing.T) {
	a, b, removed := &job{name: "a"}, &job{name: "b"}, &job{name: "removed"}
	s := soak{tree: newRepository(t), suite: []*job{a, b}}
	for _, j := range []*job{a, removed, b} {
		check.Must(t, s.recordRun(j, entry{commit: someCommit}))
	}

	r, err := readRecord(s.recordPath())
	check.Must(t, err)
	if _, kept := r["removed"]; kept || len(r) != 2 {
		t.Errorf("got %v, want only a and b", r)
	}
}

func TestChangeDuringAJobIsNamed(t *testing.T) {
	s := soak{tree: newRepository(t)}
	tested := s.watchTree(t.Context())
	shell(t, s.tree, "touch new")
	if _, err := tested(); !errors.Is(err, errModified) || !strings.Contains(err.Error(), "new") {
		t.Errorf("got %v, want an error that names the new file", err)
	}
}
