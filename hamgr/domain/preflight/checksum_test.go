package preflight

import (
	"os"
	"path/filepath"
	"testing"
)

// TestReadOnce checks that a file is read again only after it has changed.
func TestReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seed.iso")
	var s checksumCache
	sum := func(text string) string {
		if text != "" {
			must(t, os.WriteFile(path, []byte(text), 0o644))
		}
		f, err := s.describe(File{}, path, true)
		must(t, err)
		return f.Sum
	}
	first := sum("one")
	for key := range s.byVersion {
		s.byVersion[key] = func() (string, error) { return "remembered", nil }
	}
	if again := sum(""); again != "remembered" {
		t.Errorf("got the checksum %s for an unchanged file, want the cached one", again)
	}
	if changed := sum("three"); changed == "remembered" || changed == first {
		t.Errorf("got the checksum %s for a changed file, want a new one", changed)
	}
}
