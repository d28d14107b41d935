package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnceContinues(t *testing.T) {
	tree, out := newRepository(t), t.TempDir()
	var (
		started             []string
		broken, interrupted string
		interrupt           context.CancelFunc
		suite               []*job
	)
	for i, name := range []string{"d", "c", "b", "a"} {
		suite = append(suite, &job{name: name, cost: onEmulatedKVM - cost(i), args: func(uint32) []string {
			started = append(started, name)
			switch name {
			case broken:
				return []string{"false"}
			case interrupted:
				interrupt()
			}
			return []string{"true"}
		}})
	}

	const commit, edit = "git add . && git commit -qm change", "echo more >>code"
	for _, step := range []struct {
		name, prepare, broken, interrupted string
		selected                           []*job
		again                              bool
		wantStarted, wantErr               string
	}{
		{"a failure and an interruption", "", "a", "c", suite, false, "abc", "3 of 4 jobs have not passed"},
		{"an interruption alone", "", "", "c", suite[1:2], false, "c", "1 of 1 jobs have not passed"},
		{"a part of the suite", "", "", "", suite[1:3], false, "c", ""},
		{"failed jobs come last", "", "a", "", suite, false, "da", "1 of 4 jobs have not passed"},
		{"the last job", "", "", "", suite, false, "a", ""},
		{"committing the record changes no code", commit, "", "", suite, false, "", ""},
		{"a repetition", "", "b", "", suite, true, "abcd", "1 of 4 jobs have not passed"},
		{"a failure after a pass", "", "", "", suite, false, "b", ""},
		{"a modified tree", edit, "", "", suite, false, "abcd", ""},
		{"a new commit", commit, "", "", suite[2:], false, "ab", ""},
		{"the stalest jobs come first", edit + " && " + commit, "", "", suite, false, "cdab", ""},
	} {
		shell(t, tree, step.prepare)
		ctx, cancel := context.WithCancel(t.Context())
		started, broken, interrupted, interrupt = nil, step.broken, step.interrupted, cancel
		s := soak{tree: tree, out: out, to: io.Discard, suite: suite, jobs: step.selected, again: step.again}
		gotErr := ""
		if err := s.once(ctx); err != nil {
			gotErr, _, _ = strings.Cut(err.Error(), ";")
		}
		cancel()
		if got := strings.Join(started, ""); got != step.wantStarted || gotErr != step.wantErr {
			t.Fatalf("%s: got jobs %q and error %q, want %q and %q",
				step.name, got, gotErr, step.wantStarted, step.wantErr)
		}
	}
}

func TestSkippedJobHasNotPassed(t *testing.T) {
	for output, want := range map[string]string{
		"--- PASS: TestA (0.00s)\nPASS":                                "ok",
		"--- SKIP: TestA (0.00s)\nPASS":                                "FAILED: TestA was skipped",
		"--- PASS: TestA (0.00s)\n    --- SKIP: TestA/b (0.00s)\nPASS": "FAILED: TestA/b was skipped",
		"testing: warning: no tests to run\nPASS":                      "FAILED: no test ran",
	} {
		j := soakTest("TestA", "./a", local)
		j.args = func(uint32) []string { return []string{"echo", output} }
		var printed strings.Builder
		s := soak{tree: newRepository(t), out: t.TempDir(), to: &printed, jobs: []*job{j}}
		err := s.once(t.Context())
		if (err == nil) != (want == "ok") || !strings.Contains(printed.String(), j.name+": "+want) {
			t.Errorf("%q: got %q and error %v, want %q", output, printed.String(), err, want)
		}

		r, err := readRecord(s.recordPath())
		check.Must(t, err)
		if got := r[j.name].verdict() == passes; got != (want == "ok") {
			t.Errorf("%q: got recorded %v, want %v", output, got, !got)
		}
	}
}

// TestSoaksShareJobs runs a second soak while the first one is in its first job.
func TestSoaksShareJobs(t *testing.T) {
	tree, out := newRepository(t), t.TempDir()
	var started []string
	suite := []*job{{name: "a", lock: "shared"}, {name: "b", lock: "shared"}, {name: "c"}}
	second := soak{tree: tree, out: out, to: io.Discard, suite: suite}
	for _, j := range suite {
		j.args = func(uint32) []string {
			started = append(started, j.name)
			if len(started) == 1 {
				_, _, err := second.runFirst(t.Context(), suite)
				check.Must(t, err)
			}
			return []string{"true"}
		}
	}

	first := soak{tree: tree, out: out, to: io.Discard, suite: suite, jobs: suite}
	check.Must(t, first.once(t.Context()))
	if got, want := strings.Join(started, ""), "acb"; got != want {
		t.Errorf("got jobs %q, want %q", got, want)
	}
}
