package cluster

import (
	"errors"

	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// segmentFS creates segment files even when the disk is nearly full. raft-wal preallocates a whole segment, and rejects
// all further entries if that fails once. Without preallocation, only the entries that do not fit fail.
type segmentFS struct{ types.VFS }

// Create implements types.VFS.
func (f segmentFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.VFS.Create(dir, name, size)
	if !errors.Is(err, unix.ENOSPC) {
		return file, err
	}
	if err := f.Delete(dir, name); err != nil {
		return nil, err
	}
	return f.VFS.Create(dir, name, 0)
}
