package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestJobs: what this very source tree has to offer is found, each once.
func TestJobs(t *testing.T) {
	list, err := jobs("../..", thorough)
	if err != nil {
		t.Fatal(err)
	}
	count := map[string]int{}
	for _, j := range list {
		count[j.name]++
		if shares[j.kind] == 0 {
			t.Errorf("%s is of kind %q, which has no share of the time", j.name, j.kind)
		}
	}
	for _, name := range []string{"make chaos", "make test-install", "make test-versions ONLY=13", "FuzzStream ./qmp/colo", "race ./qmp/colo", "TestHostWithKVMLosesPower ./test/testbed"} {
		if count[name] != 1 {
			t.Errorf("%s: found %d times", name, count[name])
		}
	}
}

func script(kind kind, name, text string) *job {
	return &job{name: name, kind: kind, args: func(uint32) []string { return []string{"sh", "-c", text} }}
}

// TestSoak goes on after a failure, ends what is under way at its end with all that it has
// started, and says how to replay what failed.
func TestSoak(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dir := t.TempDir()
	pid := filepath.Join(dir, "pid")
	go func() { // the end comes when the job that does not end has begun
		for ctx.Err() == nil {
			if text, _ := os.ReadFile(pid); strings.HasSuffix(string(text), "\n") {
				cancel()
			}
			time.Sleep(time.Millisecond)
		}
	}()
	var b strings.Builder
	s := soak{tree: newRepository(t), out: dir, to: &b, jobs: []*job{
		script("tests", "bad", "echo 'why it failed'; exit 3"),
		script("tests", "good", "true"),
		script("tests", "endless", "sleep 1000 & echo $! >"+pid+"; wait"),
	}}
	err := s.run(ctx)
	out := b.String()
	if err == nil || !strings.Contains(err.Error(), "1 of 3 runs failed") {
		t.Errorf("%v\n%s", err, out)
	}
	for _, say := range []string{"bad: FAILED: exit status 3", "good: ok", "endless: cut off", `sh -c 'echo`} {
		if !strings.Contains(out, say) {
			t.Errorf("nothing of %q:\n%s", say, out)
		}
	}
	if log, err := os.ReadFile(s.failed[0].log); string(log) != "why it failed\n" {
		t.Errorf("the output of the failure: %q, %v", log, err)
	}
	child, err := os.ReadFile(pid)
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(child)) + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("what a job has started lives on: %s", stat)
		}
	}
}

// TestShares: no kind of jobs keeps the others from their time.
func TestShares(t *testing.T) {
	s := soak{jobs: []*job{script("tests", "a", ""), script("tests", "b", ""), script("fuzz", "c", "")}}
	var order []string
	for range 8 {
		j := s.next()
		j.runs++
		j.time += time.Minute
		order = append(order, j.name)
	}
	if a, c := slices.Index(order, "a"), slices.Index(order, "c"); a != 0 || c != 1 || strings.Count(strings.Join(order, ""), "c") != 2 {
		t.Errorf("%v", order)
	}
}

func TestHungJobLeavesTimeForOrdinaryTests(t *testing.T) {
	for _, hung := range []*job{kvmTest("TestA"), makeJob("a", "", "")} {
		ordinary := soakTest("TestB", "./b", inSlowLab)
		s := soak{jobs: []*job{hung, ordinary, campaigns[0].job(brief)}}
		for left := 5 * time.Hour; left > 0; {
			j, took := s.next(), 2*time.Minute
			if j == hung {
				took = j.cost.limit()
			}
			j.runs++
			j.time += took
			left -= took
		}
		if ordinary.time < time.Hour {
			t.Errorf("got %v for ordinary tests after %s hung, want at least an hour", ordinary.time, hung.name)
		}
	}
}
