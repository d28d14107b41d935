package core

import (
	"reflect"
	"slices"
	"testing"
)

func TestOlderNodesGetNoLastingEvidence(t *testing.T) {
	full := Part{Harmed: []string{"g1"}, Interrupted: []string{"g1"}, Suspects: []Suspect{{Excused: true}}}
	for level, want := range map[int]Part{9: {}, 10: {Harmed: full.Harmed}, 11: full} {
		if got := full.AtLevel(level); !reflect.DeepEqual(got, want) {
			t.Errorf("level %d: got %+v, want %+v", level, got, want)
		}
	}
}

func TestSuspectWithAnUnprintableNameIsNotStored(t *testing.T) {
	part := Part{Suspects: []Suspect{{Evidence: Evidence{File: "/a\nb"}}, {Evidence: Evidence{File: "/c"}}}}
	if got, want := part.Report("h1").Sanitised().Part.Suspects, part.Suspects[1:]; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
