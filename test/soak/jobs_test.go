package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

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
		"TestBondLosesLink ./test/testbed":         inSlowLab,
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
	if found := list[len(makeJobs(brief))+1+len(onKVM):]; len(found) != 1 || found[0].name != "TestA ./a" {
		t.Errorf("got %d jobs, want only TestA ./a", len(found))
	}
}

// TestDeclaredCostsBelongToJobs fails after a slow test was renamed, which would silently shorten its time limit.
func TestDeclaredCostsBelongToJobs(t *testing.T) {
	list, err := jobs("../..", brief)
	check.Must(t, err)
	for _, names := range slowTests {
		for _, name := range names {
			if !slices.ContainsFunc(list, func(j *job) bool { return strings.HasPrefix(j.name, name+" ") }) {
				t.Errorf("cost.go declares the cost of %s, but no such soak test exists", name)
			}
		}
	}
}

func TestCampaignSizesShareAName(t *testing.T) {
	c := campaign{"chaos LARGE=1", "RUNS=1", "RUNS=3"}
	for want, j := range map[string]*job{
		"make -s chaos LARGE=1 RUNS=1 SEED=7": c.job(brief),
		"make -s chaos LARGE=1 RUNS=3 SEED=7": c.job(thorough),
	} {
		if got := quoted(j.args(7)); got != want || j.name != "make chaos LARGE=1" {
			t.Errorf("got job %q with command %q, want make chaos LARGE=1 with %q", j.name, got, want)
		}
	}
}
