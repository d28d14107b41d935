package apiv1

import (
	"fmt"
	"strings"
	"testing"
)

func TestHealthGroupsItsTextButListsEveryProblem(t *testing.T) {
	s := Status{Index: 1, Leader: "h1"}
	for i := range 60 {
		guest := fmt.Sprint("g", i)
		s.Problems = append(s.Problems, Problem{Kind: "solo", Guest: guest, Message: guest + " is solo", Missing: true},
			Problem{Kind: "clock-drift", Guest: guest, Message: guest + " loses time", Advisory: true})
	}
	h, err := s.Health("")
	if err != nil || len(h.Problems) != 60 || len(h.Items) != 120 || len(h.Missing) != 60 {
		t.Errorf("got %+v (%v), want an entry for each problem", h, err)
	}
	if strings.Count(h.Text, "59 similar messages") != 2 || strings.Count(h.Text, "is solo") != 1 {
		t.Errorf("got %q, want each kind of problem once", h.Text)
	}
}
