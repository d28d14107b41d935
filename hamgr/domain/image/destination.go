package image

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// destination is where a guest's disks are moved to.
type destination struct {
	dir, pool string
	volumes   bool                          // each disk gets a volume instead of a file
	pageCache bool                          // the directory is known to reject direct I/O
	ceph      *libvirtxml.StoragePoolSource // of an RBD pool, which has no directory
	free      uint64                        // in bytes
	taken     map[string]bool               // names that are not available, although no file may have them
}

// nameOf returns the path or the SourceID of a file or a volume in the destination.
func (to destination) nameOf(image string) string {
	if to.ceph != nil {
		return SourceID(rbdSource(to.ceph, image))
	}
	return filepath.Join(to.dir, image)
}

// reserveBases marks the names by which libvirt knows the images below a guest's overlays, although they are set aside.
func (to destination) reserveBases(h *virt.Host, guest *libvirtxml.Domain) {
	for _, b := range basesIn(h, guestxml.Tree{Element: guestxml.Build("domain", guest)}) {
		to.taken[b.Path], to.taken[b.Name] = true, true
	}
}

// spaceFor returns how many bytes the copy of a disk takes.
func (to destination) spaceFor(d Disk) uint64 {
	if to.volumes && to.ceph == nil {
		return d.Size
	}
	return d.Allocated
}

// findDestination resolves and checks the directory or the storage pool of a request.
func findDestination(
	ctx context.Context, h *virt.Host, guest string, q apiv1.DiskMoveRequest,
) (to destination, err error) {
	if q.Format != "" && q.Format != "raw" && q.Format != "qcow2" {
		return to, fmt.Errorf("the format must be raw or qcow2, not %.40q", q.Format)
	}
	pool := Pool{Type: "dir", Dir: q.Dir}
	if !strings.Contains(q.Dir, "/") {
		all, err := Pools(ctx, h)
		if err != nil {
			return to, err
		}
		pool, to.pool = all[q.Dir], q.Dir
		if pool.Type == "" {
			return to, fmt.Errorf("there is no directory %s on the guest's host, and no active pool with that name",
				q.Dir)
		}
	}

	to.dir, to.taken = filepath.Clean(pool.Dir), map[string]bool{}
	switch pool.Type {
	case "dir", "fs", "netfs":
		dir := to.dir
		to.free, err = readStorage(ctx, dir, func() (uint64, error) {
			return checkDestination(dir, h.Images.Own, guest)
		})
		to.pageCache = err == nil && rejectsDirectIO(ctx, dir)
		return to, err
	case "logical", "zfs", "rbd":
		if q.Format == "qcow2" {
			return to, fmt.Errorf("the volumes of pool %s can only be raw", q.Dir)
		}
		return queryPool(ctx, h, to.pool, to.withVolumesOf)
	}
	return to, fmt.Errorf("hamgr cannot create volumes in pool %s, which has the type %s; "+
		"create one on the storage, and use virsh blockcopy under hamgr solo", q.Dir, pool.Type)
}

// withVolumesOf completes a destination that is a pool of volumes.
func (to destination) withVolumesOf(pool storagePool) (destination, error) {
	_ = pool.Refresh(0) // Otherwise the free space and the names may be outdated.
	def, err := definitionOf(pool)
	if err != nil {
		return to, err
	}
	if def.Type == "rbd" {
		to.ceph = def.Source
	}

	info, err := pool.GetInfo()
	if err != nil {
		return to, err
	}
	to.volumes, to.free = true, freeSpace(info)

	names, err := pool.ListStorageVolumes() // An inactive logical volume has no device file.
	if err != nil {
		return to, err
	}
	for _, name := range names {
		to.taken[to.nameOf(name)] = true
	}
	return to, nil
}

// freeSpace returns no limit if the pool's size is unknown. Ceph reports none while it has no manager daemon.
func freeSpace(info *libvirt.StoragePoolInfo) uint64 {
	if info.Capacity == 0 {
		return math.MaxUint64
	}
	return info.Available
}

// checkDestination checks that dir is a suitable place for the disks of a guest, and returns its free space in bytes.
func checkDestination(dir, diskDir, guest string) (free uint64, err error) {
	var fs unix.Statfs_t
	err = asuser.OrOwner(dir, func() error { return unix.Statfs(dir+"/.", &fs) })
	switch {
	case err != nil || !filepath.IsAbs(dir):
		return 0, fmt.Errorf("there is no directory %s on the guest's host", dir)
	case anyWithin([]string{filepath.Clean(dir)}, diskDir):
		return 0, fmt.Errorf("%s is inside hamgr's disk_dir", dir)
	case filepath.Ext(dir) == storage.PoolSuffix:
		return 0, fmt.Errorf("%s is for hamgr's copies; choose its parent", dir)
	case inMemory(dir) && !inMemory(diskDir):
		return 0, fmt.Errorf("%s is in memory, so the only copy of the disks of %s would be lost at a reboot",
			dir, guest)
	}
	return fs.Bavail * uint64(fs.Bsize), nil
}

// rejectsDirectIO is false if that is unknown, as on a share to which root cannot write.
func rejectsDirectIO(ctx context.Context, dir string) bool {
	_, err := storageid.Once(ctx, storageid.Patience, "check "+dir, func() (bool, error) { return CheckDirectIO(dir) })
	return errors.Is(err, ErrNoDirectIO)
}

// BypassesCache reports whether a cache mode of libvirt uses direct I/O.
func BypassesCache(mode string) bool { return mode == "none" || mode == "directsync" }

// inMemory reports whether dir is on tmpfs or ramfs.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC)
}
