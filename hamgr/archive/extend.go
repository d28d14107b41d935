package archive

import (
	"fmt"
	"path/filepath"

	"github.com/hamgr/hamgr/storage"
)

const (
	// QEMU appends each relative backing file name to the directory of the image above it and never removes "..",
	// so the path grows with every backup in a chain. maxPath stays below PATH_MAX, and dirAllowance is reserved
	// for the directory, so that the chain still opens after it was moved.
	maxPath      = 4000
	dirAllowance = 1024
)

// CanExtend returns the reason why no incremental backup in dir may build on the chain. limit is the largest number
// of backups that the chain may then contain.
func (c *Chain) CanExtend(dir string, limit int) error {
	if c.External {
		return fmt.Errorf("%s was read over NBD and contains no images", c.Dir)
	}
	if err := c.Problem(); err != nil {
		return err
	}
	if len(c.all) >= min(limit, MaxChain) {
		return fmt.Errorf("the chain has reached its maximum length of %d", len(c.all))
	}

	dir, err := realPath(dir)
	if err != nil {
		return err
	}
	since, err := filepath.Rel(filepath.Join(dir, c.Name()), c.Dir)
	if err != nil {
		return err
	}

	length := max(len(dir), dirAllowance) + 2*len(c.Name()) + len(since)
	for i, b := range c.all {
		if err := b.checkUnmodified(); err != nil {
			return err
		}
		if b.hasParent() && b.path(b.Since) != c.all[i+1].Dir {
			return fmt.Errorf("%s refers to its parent through a symbolic link", b.Dir)
		}
		length += len(b.Since) + 1
	}

	if length > maxPath {
		return fmt.Errorf("QEMU could not open a chain of more than %d backups with names of this length", len(c.all))
	}
	return nil
}

// checkUnmodified returns an error if an image was written to after the backup, for example by a guest that was booted
// from it.
func (b Backup) checkUnmodified() error {
	for _, d := range b.Disks {
		st, err := lstat(b.path(d.imageName()))
		if err != nil {
			return err
		}
		if !storage.SameTime(d.Modified, st.ModTime().UnixNano()) {
			return fmt.Errorf("%s was changed after the backup", b.path(d.imageName()))
		}
	}
	return nil
}
