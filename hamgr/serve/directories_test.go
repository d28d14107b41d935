package serve

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

func TestDirectoriesOfOtherUsers(t *testing.T) {
	check.NeedRoot(t)
	own, public := t.TempDir(), t.TempDir()
	check.Must(t, errors.Join(unix.Chmod(public, 0o1777), os.Symlink(own, own+"/link")))
	for _, dir := range []string{own + "/given", public + "/taken"} {
		check.Must(t, errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, 65534, 0)))
	}
	safe := config.Config{DataDir: own, Identity: own, Socket: own + "/socket", RunDir: own + "/run", DiskDir: own}

	for name, c := range map[string]struct {
		change           func(*config.Config)
		refusal, warning string
	}{
		"root's link":         {change: func(c *config.Config) { c.DiskDir = own + "/link" }},
		"a free name":         {change: func(c *config.Config) { c.RunDir = public + "/run" }},
		"unused by witnesses": {change: func(c *config.Config) { c.Witness, c.DiskDir = true, public+"/taken" }},
		"given to a user":     {change: func(c *config.Config) { c.DiskDir = own + "/given" }, warning: "disk_dir"},
		"not mounted yet":     {change: func(c *config.Config) { c.DiskDir = public + "/disks" }, warning: "disk_dir"},
		"taken for disks":     {change: func(c *config.Config) { c.DiskDir = public + "/taken" }, refusal: "disk_dir"},
		"taken for a socket":  {change: func(c *config.Config) { c.Socket = public + "/taken/s" }, refusal: "socket"},
	} {
		cfg := safe
		c.change(&cfg)
		var log strings.Builder
		err := checkDirectories(cfg, slog.New(slog.NewTextHandler(&log, nil)))
		if (err == nil) != (c.refusal == "") || err != nil && !strings.HasPrefix(err.Error(), c.refusal) {
			t.Errorf("%s: got %v, want the refusal of %q", name, err, c.refusal)
		}
		if (log.Len() == 0) != (c.warning == "") || !strings.Contains(log.String(), c.warning) {
			t.Errorf("%s: got %q, want a warning about %q", name, log.String(), c.warning)
		}
	}
	if _, err := os.Stat(safe.RunDir); err == nil {
		t.Error("a directory that nobody else can create was created early")
	}

	safe.DataDir = public + "/taken"
	if err := Run(t.Context(), safe, "", Witness{}); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v from the daemon, want ErrPlanted", err)
	}
}
