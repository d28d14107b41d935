package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestZeroCopy checks that only a host with zero-copy transmission gets the warning.
func TestZeroCopy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "experimental_zcopytx")
	if got := checkZeroCopy(file); len(got) > 0 {
		t.Errorf("got %v without vhost, want no warning", got)
	}
	for value, want := range map[string]int{"0\n": 0, "1\n": 1} {
		must(t, os.WriteFile(file, []byte(value), 0o600))
		if got := checkZeroCopy(file); len(got) != want || want > 0 && !strings.Contains(got[0].Advice, "experimental_zcopytx=0") {
			t.Errorf("value %q: got %v, want %d warnings", value, got, want)
		}
	}
}

func TestSlowKernel(t *testing.T) {
	for release, slow := range map[string]bool{
		"6.12.117+deb13-amd64": false, "5.14.0-503.el9.x86_64": false, "6.17.13": false, "6.18.0-rc1": true, "6.18.2": true, "7.0.0-14-generic": true, "": false,
	} {
		if got := checkKernelRelease(release); (got != nil) != slow || slow && !strings.Contains(got.String(), release) {
			t.Errorf("Linux %q: got %v, want a warning = %v", release, got, slow)
		}
	}
}
