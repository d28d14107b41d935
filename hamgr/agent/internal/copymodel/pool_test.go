package copymodel

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/faultfs"
)

// place is one of the file systems of the host under test.
type place int

const (
	diskDir place = iota
	pool
	places
)

func (p place) String() string { return [...]string{"disk_dir", "the pool"}[p] }

func (w *world) fileSystem(p place) *faultfs.Tmpfs {
	return [...]*faultfs.Tmpfs{w.disk.Tmpfs, w.disk.Second}[p]
}

// poolDir returns the directory of the pool. Renaming it has the effect of unmounting the pool.
func (w *world) poolDir() string { return w.disk.Second.Dir() + "/pool" }

func (w *world) placeOf(path string) place {
	if strings.HasPrefix(storage.DataOf(path), w.disk.Second.Dir()+"/") {
		return pool
	}
	return diskDir
}

// placeOf returns where the copies of a disk belong.
func (g *guest) placeOf(target string) place {
	if int(target[2]-'a') < g.pooled {
		return pool
	}
	return diskDir
}

// resize gives each file system its capacity, unless another program has filled it.
func (w *world) resize() {
	for p := range places {
		size := w.capacity
		if w.full || p == pool && w.poolFull {
			size = 0
		}
		must(w.fileSystem(p).Resize(size))
	}
}

func (w *world) setMounted(mounted bool) {
	if w.unmounted != mounted {
		return
	}
	names := map[bool]string{true: w.poolDir(), false: w.poolDir() + ".unmounted"}
	must(errors.Join(os.Rename(names[!mounted], names[mounted]), durable.SyncDir(w.disk.Second.Dir())))
	w.unmounted = !mounted
}

// choosePools takes the place of package pools, which does not accept the paths of a faultfs.
func (w *world) choosePools(_ context.Context, _ *node.Node, id diskstore.Guest, disks []wire.Disk) storage.Pools {
	g, dirs := w.guests[id.Name[1]-'0'], storage.Pools{}
	for _, disk := range disks {
		switch {
		case g.placeOf(disk.Target) != pool:
		case w.unmounted:
			w.displaced = true
		default:
			dirs[disk.Target] = filepath.Join(w.poolDir(), g.name+storage.PoolSuffix)
		}
	}
	return dirs
}

// spares reports whether the fault must not harm a guest.
func (f fault) spares(g *guest) bool {
	return g.pooled == 0 && (f.kind == "poolFull" || f.kind == "unmount")
}

// checkPlaces checks that the images of a copy are on the file systems where they belong.
func (w *world) checkPlaces(g *guest, c listedCopy) {
	for _, path := range c.Info.Files {
		target, _, isImage := strings.Cut(filepath.Base(path), ".raw")
		if isImage && !w.displaced && !g.damaged && w.placeOf(path) != g.placeOf(target) {
			failf("%s is not in %v", path, g.placeOf(target))
		}
	}
}
