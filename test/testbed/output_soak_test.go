//go:build soak

package testbed

import (
	"strings"
	"testing"
)

func wantText(t *testing.T, what, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(got, part) {
			t.Errorf("%s: got %s, want %q in it", what, got, part)
		}
	}
}

// wantFailure runs a script that must fail, and returns its output.
func wantFailure(t *testing.T, b *Bed, host, script string) string {
	t.Helper()
	return saidOn(t, b, host, "! { "+script+"; } 2>&1")
}
