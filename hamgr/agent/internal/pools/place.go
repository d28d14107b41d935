// Package pools keeps the copies of a guest's disks in the storage that its owner has chosen. The primary names libvirt's
// storage pool of each disk, and the backup host uses its own pool of that name. Package storage knows how a copy refers
// to a file in a pool, and identity.go how a host recognizes its pools.
package pools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// checkTimeout limits the checks of all pools of a copy, which may be frozen.
const checkTimeout = 2 * time.Second

// Name sets the Pool of each disk. A copy that hamgr has made keeps the pool of its original, even on a host that lacks
// that pool. origins are the guest's original images. A disk whose pool cannot be determined now is replicated to disk_dir,
// and gets its pool from origins later.
func Name(ctx context.Context, h *virt.Host, disks []image.Disk, origins map[string]core.Origin) {
	list := sync.OnceValues(func() (map[string]image.Pool, error) { return image.Pools(ctx, h) })
	for i, d := range disks {
		path := d.Image.Path
		if h.Images.Owns(path) {
			disks[i].Pool, _ = storage.PoolName(filepath.Dir(path), d.Target)
			path = origins[d.Target].Path
		}
		if disks[i].Pool == "" && path != "" && d.Backing == nil {
			all, _ := list()
			disks[i].Pool = image.PoolOf(ctx, all, path)
		}
	}
}

// Sizes returns the space that a replica of the disks needs in each pool, rounded up to MiB.
func Sizes(disks []image.Disk) map[string]uint64 {
	sizes := map[string]uint64{}
	for _, d := range disks {
		sizes[d.Pool] += (d.Allocated + 1<<20 - 1) >> 20 << 20
	}
	return sizes
}

// Place decides where this host would keep each disk of a new copy. The space of the guest's older copies counts as free.
func Place(ctx context.Context, n *node.Node, g diskstore.Guest, disks []wire.Disk) (places []apiv1.DiskPlace) {
	list := sync.OnceValues(func() (map[string]image.Pool, error) { return image.Pools(ctx, n.Libvirt) })
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	placed := map[storage.FileSystem][]image.Disk{}
	for _, d := range disks {
		place := apiv1.DiskPlace{Target: d.Target, Dir: n.DiskDir, Overlay: d.Backing != nil}
		if d.Pool != "" && !place.Overlay {
			all, err := list()
			name, pool := substitute(all, d.Pool), core.Pool{}
			if err == nil {
				pool, err = checkPool(ctx, n, all[name])
			}
			on := storage.FileSystem(pool.FileSystem)
			together := append(slices.Clip(placed[on]), image.Disk{Allocated: d.Allocated})
			if err == nil {
				err = checkSpace(ctx, all[name].Dir, n.Disks().GuestDir(g), together)
			}
			if place.Pool, place.Warning = name, err != nil && !errors.Is(err, errSameFileSystem); err != nil {
				place.PassedOver = err.Error()
			} else {
				place.Dir, placed[on] = filepath.Join(all[name].Dir, g.Name+storage.PoolSuffix), together
			}
		}
		places = append(places, place)
	}
	return places
}

// ForNewCopy returns the result of Place for package storage. It marks the pools that it uses, and logs those that it
// passes over. Like the creation of the copy, it waits for a pool that is slow to write.
func ForNewCopy(ctx context.Context, n *node.Node, g diskstore.Guest, disks []wire.Disk) storage.Pools {
	dirs := storage.Pools{}
	for _, p := range Place(ctx, n, g, disks) {
		if p.InPool() {
			_, err := identify(ctx, n, filepath.Dir(p.Dir), true)
			if err == nil {
				dirs[p.Target] = p.Dir
				continue
			}
			p.Warning, p.PassedOver = true, err.Error()
		}
		if p.Warning {
			n.Log.Warn("the copy of a disk goes to disk_dir instead of its pool",
				"domain", g.Name, "disk", p.Target, "pool", p.Pool, "cause", p.PassedOver)
		}
	}
	return dirs
}

// substitute returns the name of the pool that takes the copies which belong into another one.
func substitute(all map[string]image.Pool, name string) string {
	if _, found := all[name+core.SubstituteSuffix]; found {
		return name + core.SubstituteSuffix
	}
	return name
}

var errSameFileSystem = errors.New("it is on the file system of disk_dir")

// checkPool describes a pool, or returns the reason why no copies are kept there. It does not wait for a dead disk.
func checkPool(ctx context.Context, n *node.Node, p image.Pool) (core.Pool, error) {
	switch p.Type {
	case "":
		return core.Pool{}, errors.New("no active pool has that name")
	case "dir", "fs":
	default:
		return core.Pool{}, fmt.Errorf("it has the type %s, and copies need a local directory", p.Type)
	}

	part := n.Storage.Of(p.Dir)
	if part.Health == core.HealthFailed {
		noteFailure(ctx, n, p.Dir)
	}
	if err := CheckHealth(n, p.Dir); err != nil {
		return core.Pool{}, err
	}
	shared, err := image.SharedOn(ctx, n.Libvirt, p.Dir)
	if err != nil {
		return core.Pool{}, err
	}
	if shared != "" || part.Shared {
		return core.Pool{}, fmt.Errorf("%s is on shared storage", p.Dir)
	}

	// examine can write a marker after the call has failed. It does so under the pool's lock, so the marker is still right.
	return presence.Call(ctx, callName(p.Dir), func() (core.Pool, error) {
		return examine(context.WithoutCancel(ctx), n, p.Dir)
	})
}

// callName names a pool for presence.Call. It differs from the path, which presence.Identify uses inside such a call.
func callName(dir string) string { return "the pool in " + dir }

// examine is the part of checkPool that may never return. It rejects the root file system, because the pool's own may not
// be mounted.
func examine(ctx context.Context, n *node.Node, dir string) (core.Pool, error) {
	on := storage.FileSystemOf(dir)
	switch on {
	case storage.FileSystemOf(n.DiskDir):
		return core.Pool{}, errSameFileSystem
	case storage.FileSystemOf("/"):
		return core.Pool{}, fmt.Errorf("%s is on the root file system, so its own may not be mounted", dir)
	}

	if _, err := identify(ctx, n, dir, false); err != nil {
		return core.Pool{}, err
	}
	return Describe("", dir, on), nil
}

// checkSpace applies the checks of disk_dir to a pool.
func checkSpace(ctx context.Context, dir, oldCopies string, disks []image.Disk) error {
	// The check writes to the pool, so it hangs on a frozen one that can still be read.
	found, err := presence.Call(ctx, "the space in "+dir, func() (finding.List, error) {
		return preflight.CheckDiskDir(context.WithoutCancel(ctx), dir, oldCopies, disks)
	})
	switch {
	case ctx.Err() != nil, errors.Is(err, presence.ErrStalled):
		return fmt.Errorf("%s does not respond", dir)
	case len(found) > 0:
		return errors.New(found[0].Message) // Its advice is about disk_dir.
	default:
		return err
	}
}

// Shared returns core.Order.Shared and LeftShared for a guest's disks. A disk that runs from one of hamgr's copies keeps
// its entry in the previous value, because its original is still on that storage.
func Shared(ctx context.Context, h *virt.Host, disks []image.Disk, previous string) (shared string, left bool) {
	var entries []string
	before := strings.Split(previous, ", ")
	for _, d := range disks {
		i := slices.IndexFunc(before, func(entry string) bool { return strings.HasPrefix(entry, d.Target+" (") })
		if d.Backing != nil && i < 0 { // It has just got its overlay.
			on, _ := image.SharedOn(ctx, h, d.Backing.Path)
			d.Shared = cmp.Or(on, d.Backing.Path)
		}
		if d.Shared != "" {
			entries = append(entries, fmt.Sprintf("%s (%s)", d.Target, d.Shared))
		} else if i >= 0 && h.Images.Owns(d.Image.Path) {
			entries, left = append(entries, before[i]), left || d.Backing == nil
		}
	}
	return strings.Join(entries, ", "), left
}
