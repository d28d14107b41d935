package main

import (
	_ "embed"
	"slices"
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
	if list := gone(strings.Split(strings.TrimSpace(promised), "\n"), now); len(list) > 0 {
		t.Errorf("These items of the last release have changed, and users may depend on them. See CONTRIBUTING.md.\n%s",
			strings.Join(list, "\n"))
	}
}

// TestGone checks that only removals and changes are reported, and additions are not.
func TestGone(t *testing.T) {
	old := []string{"flag hamgr solo --for: duration", "metric hamgr_leader", "answer GET /v1/nodes [].addr: string", "answer GET /v1/nodes [].boot: string optional"}
	now := []string{"flag hamgr solo --for: string", "flag hamgr solo --until: string", "answer GET /v1/nodes [].addr: string optional", "answer GET /v1/nodes [].boot: string"}
	want := []string{
		"changed: flag hamgr solo --for: duration, now string",
		"gone: metric hamgr_leader",
		"changed: answer GET /v1/nodes [].addr: string, now string optional",
	}
	if got := gone(old, now); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
