package node

import (
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/safepath"
)

// defaultMemoryDir is replaced by tests.
var defaultMemoryDir = config.Default().MemoryDir

// claimMemoryDir makes sure that only root can change the directory for replicas in MemoryDir. Any user can create the
// default MemoryDir first, so that one is taken back. A configured one may have other uses, and is left where it is.
func (n *Node) claimMemoryDir() error {
	create := safepath.MkdirAll
	if filepath.Clean(n.MemoryDir) == defaultMemoryDir {
		create = safepath.Claim
	}
	if err := create(n.MemoryDir, 0o755); err != nil {
		return err
	}
	return safepath.Claim(filepath.Join(n.MemoryDir, "replicas"), 0o700)
}
