package host

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
)

func TestRegistrationCoversDiskDir(t *testing.T) {
	dir := t.TempDir()
	h := host{cfg: config.Config{DiskDir: dir, RunDir: t.TempDir()}, log: slog.New(slog.DiscardHandler)}
	for _, name := range []string{"g1.u/4", "g1.u/10", "g1.u/18000000000000000000", "g1.u/notes", "newest"} {
		check.Must(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	check.Must(t, os.Symlink("a.unreadable", filepath.Join(dir, "a.unreadable")))
	for record, want := range map[string]uint64{`{"generation":3}`: 10, `{"generation":12}`: 12} {
		check.Must(t, os.WriteFile(filepath.Join(dir, "newest", "g1"), []byte(record), 0o600))
		var c cluster.Config
		h.Register(&c)
		if c.Noted != want {
			t.Errorf("got generation %d, want %d", c.Noted, want)
		}
	}
}
