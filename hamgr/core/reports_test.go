package core

import (
	"fmt"
	"testing"
	"time"
)

// TestManyReports checks that the state stays small under any reports, and that a host stays drained while a stored
// report requires it.
func TestManyReports(t *testing.T) {
	s := State{Nodes: map[string]Node{"h1": {Name: "h1"}}}
	say := func(trouble int, kind Kind) {
		t.Helper()
		r := Report{Host: "h1", Type: fmt.Sprint(trouble), Time: time.Unix(int64(trouble), 0), Over: kind == ReportOver, Drains: kind == HostReported}
		if err := Apply(&s, s.Index+1, Command{Kind: kind, Report: &r}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 2 * reportsKept {
		say(i, HostReported)
	}
	if len(s.Reports) != reportsKept || !s.Nodes["h1"].Drained {
		t.Errorf("got %d reports and %+v, want %d and a drained host", len(s.Reports), s.Nodes["h1"], reportsKept)
	}
	for i := range 2 * reportsKept {
		say(i, ReportOver)
	}
	if s.Nodes["h1"].Drained {
		t.Error("all is over, and h1 stays drained")
	}
}
