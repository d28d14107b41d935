package replica

import (
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/internal/pools"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file decides whether an existing copy is in a good place for the next session or seed.

// inPools returns the files in pools that some of the paths link to.
func inPools(paths ...string) (files []string) {
	for _, path := range paths {
		if data := storage.DataOf(path); data != path {
			files = append(files, data)
		}
	}
	return files
}

// checkPools returns an error if a part of a copy is in a pool that has failed or is stalled.
func (h *Host) checkPools(c diskstore.Copy) error {
	return pools.CheckHealth(h.node, inPools(c.Info.Files...)...)
}

// checkSource returns an error if an image is on storage that has failed or is stalled.
func (h *Host) checkSource(path string) error {
	if err := pools.CheckHealth(h.node, path); err != nil { // Even reading a link could hang there.
		return err
	}
	return pools.CheckHealth(h.node, inPools(path)...)
}

// reusableCopies returns the guest's copies that may be continued in dir. The others stay as they are.
func (h *Host) reusableCopies(hello wire.Hello, dir string) (reusable []diskstore.Copy, _ error) {
	copies, err := h.copiesOf(guestIn(hello))
	if err != nil {
		return nil, err
	}

	for _, c := range copies {
		switch err := h.checkPools(c); {
		case err != nil && c.Dir == dir: // A new copy would have to delete it.
			return nil, err
		case err != nil:
			h.node.Log.Info("an older copy cannot be reused", "domain", hello.Domain, "dir", c.Dir, "cause", err)
		default:
			reusable = append(reusable, c)
		}
	}
	return reusable, nil
}
