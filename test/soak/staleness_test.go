package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestTimedSoakStartsWithStalestJobs(t *testing.T) {
	s := soak{tree: newRepository(t), to: io.Discard}
	want := "never unknown old new long"
	for name := range strings.FieldsSeq(want) {
		s.suite = append(s.suite, &job{name: name})
	}
	s.suite[4].cost = onEmulatedKVM
	check.Must(t, s.recordRun(s.suite[1], entry{commit: someCommit}))
	check.Must(t, s.recordRun(s.suite[2], entry{commit: shell(t, s.tree, "git rev-parse HEAD")}))
	shell(t, s.tree, "echo more >>code && git commit -qam second")
	check.Must(t, s.recordRun(s.suite[3], entry{commit: shell(t, s.tree, "git rev-parse HEAD")}))

	s.jobs = s.suite
	check.Must(t, s.order(t.Context(), time.Hour))
	var names []string
	for _, j := range s.jobs {
		names = append(names, j.name)
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
