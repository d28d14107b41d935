package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/internal/runnotes"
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

func TestRecordDescribesEachRun(t *testing.T) {
	const note = "echo load: 5 >>$" + runnotes.Variable
	jobs := []*job{script("campaign", "bad", note+"; false"), script("tests", "good", note)}
	var printed strings.Builder
	s := soak{tree: newRepository(t), out: t.TempDir(), to: &printed, suite: jobs, jobs: jobs}
	t.Setenv("TMPDIR", t.TempDir())
	wantError(t, s.once(t.Context()), "1 of 2 jobs")

	const took = `\ttime: \w+ of at most 30m0s, on \d+ cores with a load average of [\d.]+\n`
	start := `\n\w+ [\d-]+ ` + newestRelease
	want := start + ` failed bad\n` + took + `\tcommand: sh -c .*\n\tload: 5` +
		start + ` passed good\n` + took + `\tload: 5$`
	if got := shell(t, s.tree, "cat "+recordFile); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("got %q, want a match for %s", got, want)
	}
	if !strings.Contains(printed.String(), "running good; see "+s.onceLog(jobs[1], pending)) {
		t.Errorf("got %q, want the log of the running job", printed.String())
	}

	shell(t, s.tree, "rmdir $TMPDIR") // It fails if a file for notes is left.
	_, err := logged(t.Context(), jobs[1], s.onceLog(jobs[1], pending), []string{"true"})
	wantError(t, err, "soak-notes-")
}

func TestInterruptedRunIsNotRecorded(t *testing.T) {
	ctx, cancel := signal.NotifyContext(t.Context(), syscall.SIGUSR1)
	defer cancel()
	j := script("tests", "a", fmt.Sprintf("kill -USR1 %d; exec tail -f /dev/null", os.Getpid()))
	s := soak{tree: newRepository(t), out: t.TempDir(), to: io.Discard, jobs: []*job{j}}
	wantError(t, s.once(ctx), "1 of 1 jobs")
	shell(t, s.tree, "test ! -e "+recordFile)
}
