package serve

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/safepath"
)

// checkDirectories refuses a configured directory that another user has prepared. One that an administrator has opened
// to other users causes only a warning, because guests depend on the daemon. Package node looks after memory_dir.
func checkDirectories(cfg config.Config, log *slog.Logger) error {
	type directory struct {
		key, path string
		perm      fs.FileMode // 0 if it must not be created here
	}
	list := []directory{
		{"data_dir", cfg.DataDir, 0o711}, {"identity", cfg.Identity, 0}, {"socket", filepath.Dir(cfg.Socket), 0o755},
	}
	if !cfg.Witness {
		list = append(list, directory{"run_dir", cfg.RunDir, 0o755}, directory{"disk_dir", cfg.DiskDir, 0})
	}

	for _, d := range list {
		err := safepath.Check(d.path)
		if errors.Is(err, safepath.ErrExposed) && d.perm != 0 { // In a directory like /tmp, its name may still be free.
			_ = safepath.MkdirAll(d.path, d.perm) // The code that uses the directory reports other errors.
			err = safepath.Check(d.path)
		}
		if errors.Is(err, safepath.ErrPlanted) {
			return fmt.Errorf("%s: %w; choose a path that only root can change", d.key, err)
		}
		if errors.Is(err, safepath.ErrExposed) {
			log.Warn("a directory of hamgr is not private", "setting", d.key, "cause", err)
		}
	}
	return nil
}
