package core

import (
	"slices"
	"testing"
)

func TestKindsOmitsOnlyTheLeadersQuery(t *testing.T) {
	if got := Kinds(); len(got) != len(commands)-1 || slices.Contains(got, Ask) {
		t.Errorf("got %v, want every kind except %s", got, Ask)
	}
}
