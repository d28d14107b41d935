package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
)

// CreateClusterAdvice is the advice for a host that is not in a cluster yet.
const CreateClusterAdvice = "run hamgr cluster init on the first host, and hamgr join on the others"

// BeforeCluster reports whether a request failed because this host has never created or joined a cluster. It returns
// false when in doubt, because hamgr cluster init is harmful advice for a host that is in one.
func (a *App) BeforeCluster(err error) bool {
	if !a.Local() || !client.NotRunning(err) {
		return false
	}
	cfg, err := config.Load(ConfigPath, "")
	if err != nil {
		return false
	}
	return isEmptyDir(cfg.Identity) && isEmptyDir(filepath.Join(cfg.DataDir, "raft"))
}

// isEmptyDir reports whether a directory is known to be empty or missing.
func isEmptyDir(dir string) bool {
	files, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && len(files) == 0
}

// explainNotRunning replaces the connection error of a host that is not in a cluster yet.
func (a *App) explainNotRunning(err error) error {
	if a.BeforeCluster(err) {
		return apiv1.Failure(apiv1.CodeUnreachable, CreateClusterAdvice, "this host is not in a cluster yet")
	}
	return err
}
