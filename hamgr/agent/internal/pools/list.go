package pools

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// List returns the pools in which this host keeps copies. It omits those that cannot be examined.
func List(ctx context.Context, n *node.Node) (list []core.Pool) {
	all, _ := image.Pools(ctx, n.Libvirt)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if on, err := checkPool(ctx, n, all[name]); err == nil && substitute(all, name) == name {
			list = append(list, Describe(name, all[name].Dir, on))
		}
	}
	return list
}

// Describe returns the size of the file system with dir. It is 0 if that cannot be examined.
func Describe(name, dir string, on storage.FileSystem) core.Pool {
	var st unix.Statfs_t
	for at := dir; errors.Is(unix.Statfs(at, &st), unix.ENOENT) && at != filepath.Dir(at); {
		at = filepath.Dir(at) // disk_dir is created for the first replica.
	}
	return core.Pool{Name: name, Dir: dir, FileSystem: uint64(on), Total: st.Blocks * uint64(st.Bsize), Free: st.Bavail * uint64(st.Bsize)}
}

// Orphans returns the files in the pools that hamgr has created, and that no copy links to any more. An older release
// leaves them behind, and so does a user who deletes a copy's directory. It returns nothing if a copy cannot be read.
func Orphans(n *node.Node, pools []core.Pool) (orphans []apiv1.KeptDisks) {
	var files []string
	for _, pool := range pools {
		found, _ := fs.Glob(os.DirFS(pool.Dir), "*"+storage.PoolSuffix+"/*.raw*") // The pattern is valid.
		for _, name := range found {
			files = append(files, filepath.Join(pool.Dir, name))
		}
	}
	for pass := 0; pass < 2 && len(files) > 0; pass++ { // One pass can miss a copy that is being moved.
		linked, err := linkedFiles(n.DiskDir)
		if files = slices.DeleteFunc(files, func(path string) bool { return linked[path] }); err != nil {
			return nil
		}
	}
	for _, path := range files {
		if stat, err := os.Stat(path); err == nil {
			guest := strings.TrimSuffix(filepath.Base(filepath.Dir(path)), storage.PoolSuffix)
			bytes := uint64(stat.Sys().(*syscall.Stat_t).Blocks) * 512
			orphans = append(orphans, apiv1.KeptDisks{Domain: guest, Dir: path, Bytes: bytes, Written: stat.ModTime()})
		}
	}
	return orphans
}

func linkedFiles(diskDir string) (map[string]bool, error) {
	linked := map[string]bool{}
	return linked, filepath.WalkDir(diskDir+"/", func(path string, _ fs.DirEntry, err error) error {
		linked[storage.DataOf(path)] = true
		return err
	})
}
