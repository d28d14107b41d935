package main

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// releaseTree enters a working tree that has all jobs of the release check. Its targets append to out/ran.
func releaseTree(t *testing.T) *soak {
	s, _ := soakWithMakefile(t, "true")
	files := map[string]string{
		"Makefile": "chaos lifecycle test-walkthrough:\n\techo $@$(RUNS)$(STEPS) >>out/ran\n",
		statusPage: "| Chaos | | Never tested |\n",
		jobsPage:   jobsHeader + "| Chaos | `make chaos TWINS=1` |\n",
	}
	for _, name := range releaseList {
		if test, pkg, ok := strings.Cut(name, " ./"); ok && !strings.HasSuffix(pkg, " on KVM") {
			files[pkg+"/"+test+"_test.go"] = "//go:build soak\n\npackage a\nfunc " + test + "() {}\n"
		}
	}
	for path, text := range files {
		check.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		check.Must(t, os.WriteFile(path, []byte(text), 0o644))
	}
	shell(t, s.tree, "git add . && git commit -qm jobs")
	return s
}

func TestReleaseCheck(t *testing.T) {
	tree := releaseTree(t).tree
	args, flags := os.Args, flag.CommandLine
	t.Cleanup(func() { os.Args, flag.CommandLine = args, flags })

	const commit, all = "echo more >>code && git commit -qam change", "test-walkthrough chaos10 lifecycle10"
	for _, step := range []struct{ name, prepare, flags, want string }{
		{"the first run keeps the list's order", "", "-release", all},
		{"the results are no modification", "", "-release", ""},
		{"nor is their commit", "git add . && git commit -qm results", "-release", ""},
		{"a pass at SINCE", commit, "-release -since=HEAD~2", ""},
		{"a pass after SINCE", "", "-release -since=HEAD~3", ""},
		{"only the page", "sed -i s/Passed/Failed/ " + statusPage, "-release -page", ""},
		{"a pass before SINCE", commit, "-release -since=HEAD~1", all},
		{
			"a failed job comes last", "touch out/soak/once/make-test-walkthrough.failed", "-release -again",
			"chaos10 lifecycle10 test-walkthrough",
		},
		{"an ordinary soak has other jobs", commit, "-once", "lifecycle10 test-walkthrough"},
	} {
		shell(t, tree, ": >out/ran; "+step.prepare)
		os.Args = strings.Fields("soak -for=0 -only=TWINS=1|lifecycle$|walkthrough " + step.flags)
		flag.CommandLine = flag.NewFlagSet("soak", flag.PanicOnError)
		main()
		got, page := shell(t, tree, "xargs <out/ran"), shell(t, tree, "cat "+statusPage)
		if got != step.want || !strings.Contains(page, "| Passed |") {
			t.Fatalf("%s: got the jobs %q and the page %q, want %q and a pass", step.name, got, page, step.want)
		}
	}
}

func TestReleaseCheckRefuses(t *testing.T) {
	const branch = "git checkout -qb other && echo more >>code && git commit -qam other && git checkout -q -"
	for name, c := range map[string]struct{ prepare, since, want string }{
		"a modified tree":   {"touch new", "", "needs committed code"},
		"a removed job":     {"git rm -qr test/testbed && git commit -qm remove", "", "which does not exist"},
		"an unknown commit": {"", "nothing", "SINCE=nothing"},
		"another branch":    {branch, "other", "SINCE=other"},
	} {
		t.Run(name, func(t *testing.T) {
			s := releaseTree(t)
			s.release, s.since = true, c.since
			shell(t, s.tree, c.prepare)
			wantError(t, run(t.Context(), s, "lifecycle$", true, 0), c.want)
		})
	}
}

func TestReleaseListNamesExistingJobs(t *testing.T) {
	p, err := readProof("../..")
	check.Must(t, err)
	if list, err := releaseJobs(p.jobs); len(list) != len(releaseList) {
		t.Errorf("got %d jobs and %v, want %d", len(list), err, len(releaseList))
	}
}

func TestCombinedJobs(t *testing.T) {
	list := releaseOnlyJobs([]*job{
		raceTests("./a"), raceTests("./b"), script("tests", "other", "echo other"),
		script("fuzz", "bad", "echo 'a  b'; false"), script("fuzz", "good", "echo '--- PASS: c'"),
	})
	race, fuzz, chaos := list[0], list[1], list[2]
	if got := quoted(race.args(0)); !strings.Contains(got, " -race ") || !strings.HasSuffix(got, "m ./a ./b") {
		t.Errorf("got %q, want the race detector on both packages", got)
	}
	if race.cost != wholeSuite || chaos.cost != slowedDown {
		t.Errorf("got the limits %v and %v, want those of long jobs", race.cost.limit(), chaos.cost.limit())
	}

	log := filepath.Join(t.TempDir(), "log")
	wantError(t, execute(t.Context(), fuzz, log, fuzz.args(0)), "exit status 1")
	if got, _ := os.ReadFile(log); string(got) != "a  b\n--- PASS: c\n" {
		t.Errorf("got %q, want the output of both fuzz targets", got)
	}
}

func TestChaosFitsTheCores(t *testing.T) {
	for cores, guests := range map[int]string{1: "1", 2: "1", 3: "1", 4: "2", 6: "3", 64: "3"} {
		j := chaosWithTwins(cores)
		notes := strings.Join(describeRun(j, j.args(0), 0), "\n")
		if want := "TWINS=1 GUESTS=" + guests + " "; !strings.Contains(notes, want) {
			t.Errorf("%d cores: got the record %q, want %q in it", cores, notes, want)
		}
	}
}

func TestSinceDoesNotAcceptARecordedFailure(t *testing.T) {
	jobs := []*job{{name: "a"}}
	s := soak{tree: newRepository(t), out: t.TempDir(), to: io.Discard, since: "HEAD"}
	check.Must(t, s.recordRun(jobs[0], entry{commit: shell(t, s.tree, "git rev-parse HEAD"), failed: true}))
	if left, err := s.remaining(t.Context(), jobs); len(left) != 1 {
		t.Errorf("got %v and %v, want the failed job", left, err)
	}
}

func TestOnlyTheReleaseCheckRepeatsItsSeed(t *testing.T) {
	for _, s := range []soak{{release: true}, {}} {
		seeds := map[uint32]bool{}
		for range 5 {
			seeds[s.seed()] = true
		}
		if repeated := len(seeds) == 1; repeated != s.release {
			t.Errorf("release=%t: got the seeds %v", s.release, seeds)
		}
	}
}
