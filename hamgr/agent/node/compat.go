package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// Sleep waits for d, or until ctx ends.
//
// Deprecated: hamgr uses Sleep in internal/wait, which returns the context's cause.
func Sleep(ctx context.Context, d time.Duration) error {
	_ = wait.Sleep(ctx, d)
	return ctx.Err()
}

// DiskGeneration returns the generation of the copy in dir, or 0 if dir is not named after a generation.
//
// Deprecated: Use diskstore.Store, which returns each copy with its generation.
func DiskGeneration(dir string) uint64 {
	generation, _ := strconv.ParseUint(filepath.Base(dir), 10, 64)
	return generation
}

// InDir returns the paths of the entries in dir. It returns none if dir cannot be read.
//
// Deprecated: Use os.ReadDir, which tells an unreadable directory from an empty one.
func InDir(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		paths = append(paths, filepath.Join(dir, entry.Name()))
	}
	return paths
}

// ReplicaDirs returns the subdirectories of a guest's directory that contain images created by hamgr.
//
// Deprecated: Use diskstore.Store, which also reports the copies that it cannot read.
func ReplicaDirs(guest string) []string {
	return slices.DeleteFunc(InDir(guest), func(dir string) bool {
		return DiskGeneration(dir) == 0 || len(storage.Made(dir)) == 0
	})
}

// GuestOf returns the guest that a directory from Node.DisksOf belongs to.
//
// Deprecated: Use Node.GuestOf, which also resolves names that were shortened.
func GuestOf(dir string) (name, uuid string, ok bool) {
	g, ok := diskstore.GuestOf(dir, core.State{})
	return g.Name, g.UUID, ok
}

// TotalMemory returns the size of this host's memory in bytes.
//
// Deprecated: Use preflight.MemoryInfo.
func TotalMemory() (uint64, error) { return preflight.MemoryInfo("MemTotal") }
