package bpf

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestCompiled checks that the checked-in programs were compiled from the current sources.
func TestCompiled(t *testing.T) {
	for _, path := range []string{"taps.c", "../../steer/steer.c"} {
		source, err := os.ReadFile(path)
		sum, err2 := os.ReadFile(path + ".sha256")
		if err != nil || err2 != nil ||
			string(sum) != fmt.Sprintf("%x  %s\n", sha256.Sum256(source), filepath.Base(path)) {
			t.Errorf("%s has changed since it was compiled: run go generate in its folder (%v, %v)", path, err, err2)
		}
	}
}
