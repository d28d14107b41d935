package runnotes

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestNotesAreReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notes")
	check.Must(t, os.WriteFile(path, nil, 0o644))
	t.Setenv(Variable, path)
	for range 2 {
		Addf("load: %d\n", 5)
		AddTimeouts("data_dir: /a\n")
		AddTimeouts("data_dir: /a\n  heartbeat: {interval: 1s}\nelection_timeout: 2s")
	}

	got, err := Read(path)
	want := []string{"load: 5", "timeouts: the defaults", "timeouts: heartbeat: {interval: 1s}, election_timeout: 2s"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}
