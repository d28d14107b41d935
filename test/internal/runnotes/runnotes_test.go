package runnotes

import (
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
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

func TestOnlyLostNotesAreLogged(t *testing.T) {
	defer log.SetOutput(log.Writer())
	for path, want := range map[string]string{
		"": "", os.DevNull: "", "/dev/full": "no space left", t.TempDir() + "/missing": "no such file",
	} {
		var logged strings.Builder
		log.SetOutput(&logged)
		t.Setenv(Variable, path)
		Addf("a note")
		if got := logged.String(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got the log %q, want %q", path, got, want)
		}
	}
}
