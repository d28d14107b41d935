package guestfile

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/yamlfile"
	"github.com/hamgr/hamgr/test/check"
)

func TestProbableMistakesGetAWarning(t *testing.T) {
	for options, want := range map[string]string{
		"":                                     "",
		"{after_timeout: 1m, max_restarts: }":  "",
		"{max_restarts: 0}":                    `line 2: "a": max_restarts: 0 is ignored`,
		"\n    after_timeout: 0s":              `line 3: "a": after_timeout: 0 is ignored`,
		"{max_pause: 1.000}":                   "line 2: max_pause: 1.000 means 1, because the dot is a decimal point; write 1 or 1000",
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

func TestWarningsBeginAtZeroAndAboveTheLimit(t *testing.T) {
	for _, c := range []struct{ key, usual, long string }{
		{"max_restarts", "2", ""}, {"max_pause", "50", ""}, {"probe_failures", "2", ""},
		{"after_timeout", "3h", "181m"}, {"restart_after", "3h", "181m"},
		{"probe_interval", "1h", "61m"}, {"probe_timeout", "1h", "61m"}, {"epoch", "10s", "11s"},
	} {
		zero, values := "0", map[string]string{c.usual: ""}
		if c.long != "" {
			zero, values[c.long] = "0s", "is unusually long"
		}
		values[zero] = c.key + ": 0 is ignored"
		for value, want := range values {
			var f File
			text := []byte("guests:\n  a: {" + c.key + ": " + value + "}")
			check.Must(t, yamlfile.Decode(text, &f))
			if got := strings.Join(f.warnings(text), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("%s: %s: got %q, want %q", c.key, value, got, want)
			}
		}
	}
}
