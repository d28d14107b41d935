package main

import (
	_ "embed"
	"strings"
	"sync"
	"testing"
)

//go:embed released.txt
var released string

// collected is shared by the tests, because collecting builds every program.
var collected = sync.OnceValues(func() (*list, error) { return collect("../..") })

// today returns the surface of this tree.
func today() ([]string, error) {
	l, err := collected()
	if err != nil {
		return nil, err
	}
	return l.sorted(), nil
}

// TestNothingIsGone checks that the current surface contains everything that the last release offered.
func TestNothingIsGone(t *testing.T) {
	promised, current := strings.CutPrefix(released, header)
	if !current {
		t.Fatal(`released.txt does not record the newest release; see "Making a release" in CONTRIBUTING.md`)
	}
	now, err := today()
	if err != nil {
		t.Fatal(err)
	}
	if list := goneOrChanged(strings.Split(strings.TrimSpace(promised), "\n"), now); len(list) > 0 {
		t.Errorf("These items of the last release have changed, and users may depend on them. See CONTRIBUTING.md.\n%s",
			strings.Join(list, "\n"))
	}
}
