package main

import (
	_ "embed"
	"slices"
	"testing"
)

// TestGone checks that only removals and changes are reported, and additions are not.
func TestGone(t *testing.T) {
	old := []string{
		"flag hamgr solo --for: duration", "metric hamgr_leader", "answer GET /v1/nodes [].addr: string",
		"answer GET /v1/nodes [].boot: string optional",
	}
	now := []string{
		"flag hamgr solo --for: string", "flag hamgr solo --until: string",
		"answer GET /v1/nodes [].addr: string optional", "answer GET /v1/nodes [].boot: string",
	}
	want := []string{
		"changed: flag hamgr solo --for: duration, now string",
		"gone: metric hamgr_leader",
		"changed: answer GET /v1/nodes [].addr: string, now string optional",
	}
	if got := goneOrChanged(old, now); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
