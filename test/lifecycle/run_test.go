package main

import (
	"testing"

	"github.com/hamgr/hamgr/test/internal/large"
)

func TestReplayVariables(t *testing.T) {
	size := large.Size{MemoryMiB: 4096}
	for _, c := range []struct {
		name    string
		options options
		want    string
	}{
		{"default", options{}, ""},
		{"pair", options{pair: true}, "ARGS='-pair' "},
		{"large", options{large: size}, "LARGE=1 ARGS='-large-mib=4096' "},
		{"both", options{pair: true, large: size}, "LARGE=1 ARGS='-pair -large-mib=4096' "},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.options.replayVariables(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
