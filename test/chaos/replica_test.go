package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestCompareReplica(t *testing.T) {
	const (
		ended       = `{"time": "2026-01-01T00:00:00Z", "total_bytes": 8, `
		clean       = ended + `"bytes": 8}`
		interrupted = ended + `"bytes": 4, "incomplete": "moved"}`
		repaired    = ended + `"bytes": 4, "incomplete": "moved", "mismatched_blocks": 1, "repaired_blocks": 1}`
	)
	for name, c := range map[string]struct {
		outputs []string // the last one is repeated
		passes  bool
	}{
		"clean":                {[]string{clean}, true},
		"clean after retries":  {[]string{"", interrupted, clean}, true},
		"clean after a repair": {[]string{repaired, clean}, false},
		"never complete":       {[]string{interrupted}, false},
		"partly compared":      {[]string{ended + `"bytes": 4}`}, false},
		"no result":            {[]string{"no leader"}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			f, calls := &fate{}, 0
			f.compareReplica(ctx, func() (string, error) {
				calls++
				return c.outputs[min(calls, len(c.outputs))-1], nil
			})
			if f.bad() == c.passes {
				t.Errorf("%s: got the verdict %q, want success: %v", name, f.end(), c.passes)
			}
		})
	}
}
