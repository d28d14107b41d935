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

// TestNothingIsGone: what people have built on the last release goes on working.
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
		t.Errorf("People may have built on what is not as it was in the last release. CONTRIBUTING.md says what to do.\n%s", strings.Join(list, "\n"))
	}
}

// TestGone: additions are none of its business.
func TestGone(t *testing.T) {
	old := []string{"flag hamgr solo --for: duration", "metric hamgr_leader", "answer GET /v1/nodes [].addr: string", "answer GET /v1/nodes [].boot: string optional"}
	now := []string{"flag hamgr solo --for: string", "flag hamgr solo --until: string", "answer GET /v1/nodes [].addr: string optional", "answer GET /v1/nodes [].boot: string"}
	want := []string{
		"changed: flag hamgr solo --for: duration, now string",
		"gone: metric hamgr_leader",
		"changed: answer GET /v1/nodes [].addr: string, now string optional",
	}
	if got := gone(old, now); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}
