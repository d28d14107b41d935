package guestfile

import (
	"strings"
	"testing"
)

func TestProbableMistakesGetAWarning(t *testing.T) {
	for options, want := range map[string]string{
		"":                                     "",
		"{after_timeout: 1m, max_restarts: }":  "",
		"{max_restarts: 0}":                    `line 2: "a": max_restarts: 0 is ignored`,
		"\n    after_timeout: 0s":              `line 3: "a": after_timeout: 0 is ignored`,
		"{probe_failures: 0}":                  "probe_failures: 0",
		"&x {max_pause: 0}\n  b: {<<: *x}":     `line 3: "b": max_pause: 0`,
		"{probe: agent, probe_interval: 500m}": "8h20m0s is unusually long",
	} {
		f, err := Read(strings.NewReader("guests:\n  a: " + options))
		if got := strings.Join(f.Warnings, "\n"); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q and %v, want %q", options, got, err, want)
		}
	}
}
