package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestPassContinues(t *testing.T) {
	dir := t.TempDir()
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
	for _, step := range []struct {
		name, broken, interrupted string
		selected                  []*job
		wantStarted, wantErr      string
	}{
		{"a failure and an interruption", "a", "c", suite, "abc", "3 of 4 jobs have not passed"},
		{"an interruption alone", "", "c", suite[1:2], "c", "1 of 1 jobs have not passed"},
		{"a part of the suite", "", "", suite[1:3], "c", ""},
		{"failed jobs come last", "a", "", suite, "da", "1 of 4 jobs have not passed"},
		{"the last job", "", "", suite, "a", ""},
		{"a new pass", "", "", suite, "abcd", ""},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		started, broken, interrupted, interrupt = nil, step.broken, step.interrupted, cancel
		s := soak{out: dir, to: io.Discard, jobs: step.selected}
		gotErr := ""
		if err := s.pass(ctx, suite); err != nil {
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
		s := soak{out: t.TempDir(), to: &printed, jobs: []*job{j}}
		err := s.pass(t.Context(), s.jobs)
		if (err == nil) != (want == "ok") || !strings.Contains(printed.String(), j.name+": "+want) {
			t.Errorf("%q: got %q and error %v, want %q", output, printed.String(), err, want)
		}
	}
}

func TestJobsOfAPass(t *testing.T) {
	list, err := jobs("../..", brief)
	check.Must(t, err)
	costs := map[string]cost{}
	for _, j := range list {
		if _, taken := costs[fileName(j.name)]; taken {
			t.Errorf("%s shares its result with another job", j.name)
		}
		costs[fileName(j.name)] = j.cost
	}
	for name, want := range map[string]cost{
		"TestReleases ./storage":                   local,
		"TestCPUsAndQueues ./test/testbed":         inLab,
		"TestDebianGuest ./test/testbed":           inSlowLab,
		"TestHostWithKVMLosesPower ./test/testbed": onEmulatedKVM,
		"TestDrain ./test/testbed on KVM":          onEmulatedKVM,
	} {
		if got, ok := costs[fileName(name)]; !ok || got != want {
			t.Errorf("%s: got cost %d (found: %v), want %d", name, got, ok, want)
		}
	}
}

// TestJobsAreFoundByBuildTag checks that a soak test runs whatever its file is called, and that copies of the source
// are ignored.
func TestJobsAreFoundByBuildTag(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"a", "a/testdata", "out/a"} {
		const source = "//go:build linux && soak\n\npackage a\n\nfunc TestA(t *testing.T) {}\n"
		check.Must(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
		check.Must(t, os.WriteFile(filepath.Join(root, dir, "a_test.go"), []byte(source), 0o644))
	}
	list, err := jobs(root, brief)
	check.Must(t, err)
	if found := list[len(brief.campaigns)+len(onKVM):]; len(found) != 1 || found[0].name != "TestA ./a" {
		t.Errorf("got %d jobs, want only TestA ./a", len(found))
	}
}
