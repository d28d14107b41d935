//go:build soak

package storage

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/test/volume"
)

// TestDurabilityMutants checks that the fault tests pass on the real code, and fail on each mistake.
func TestDurabilityMutants(t *testing.T) {
	volume.ForTest(t, volume.MinSize) // skips the test where necessary
	binary := filepath.Join(t.TempDir(), "storage.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-tags=mutant", "-o", binary, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the mutant: %v\n%s", err, out)
	}

	catches := map[mutant.Mistake]string{
		mutant.IgnoreFlushError: "TestFailureSurvivesAPowerCut",
		mutant.SkipFlush:        "TestPowerCutKeepsTheLastFlush",
	}
	for _, mistake := range mutant.Durability {
		for _, chosen := range []mutant.Mistake{"", mistake} {
			cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.run=^"+catches[mistake]+"$")
			cmd.Env = append(os.Environ(), "HAMGR_MUTANT="+string(chosen))
			out, _ := cmd.CombinedOutput()
			want := "--- FAIL: " + catches[mistake]
			if chosen == "" {
				want = "--- PASS: " + catches[mistake]
			}
			if !strings.Contains(string(out), want) {
				t.Errorf("mutant %q: got\n%s\nwant %q", chosen, out, want)
			}
		}
	}
}
