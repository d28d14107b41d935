package image

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// destination is where a guest's disks are moved to.
type destination struct {
	dir, pool string
	volumes   bool // each disk gets a block device instead of a file
	free      uint64
}

// findDestination resolves and checks the directory or the storage pool of a request.
func findDestination(ctx context.Context, h *virt.Host, guest string, q apiv1.DiskMoveRequest) (to destination, err error) {
	if q.Format != "" && q.Format != "raw" && q.Format != "qcow2" {
		return to, fmt.Errorf("the format must be raw or qcow2, not %.40q", q.Format)
	}
	pool := Pool{Type: "dir", Dir: q.Dir}
	if !strings.Contains(q.Dir, "/") {
		all, err := Pools(ctx, h)
		if pool, to.pool = all[q.Dir], q.Dir; pool.Type == "" {
			return to, cmp.Or(err, fmt.Errorf("there is no directory %s on the guest's host, and no active pool with that name", q.Dir))
		}
	}
	switch to.dir = filepath.Clean(pool.Dir); {
	case pool.Type == "dir" || pool.Type == "fs" || pool.Type == "netfs":
		to.free, err = checkDestination(to.dir, h.Images.Own, guest)
	case pool.Type != "logical" && pool.Type != "zfs":
		err = fmt.Errorf("pool %s has the type %s; create a volume there, and use virsh blockcopy under hamgr solo", q.Dir, pool.Type)
	case q.Format == "qcow2":
		err = fmt.Errorf("the volumes of pool %s can only be raw", q.Dir)
	default:
		to.volumes = true
		err = withPool(ctx, h, to.pool, func(p *libvirt.StoragePool) error {
			_ = p.Refresh(0) // Otherwise the free space may be outdated.
			info, err := p.GetInfo()
			if err == nil {
				to.free = info.Available
			}
			return err
		})
	}
	return to, err
}

func withPool(ctx context.Context, h *virt.Host, name string, f func(*libvirt.StoragePool) error) error {
	return h.WithConnection(ctx, "use the storage pool "+name, func(c *libvirt.Connect) error {
		pool, err := c.LookupStoragePoolByName(name)
		if err != nil {
			return err
		}
		defer pool.Free()
		return f(pool)
	})
}

// createVolume creates the block device that a disk is moved to. The source ends with the disk, because LVM rounds the
// size of a volume up, and QEMU refuses a larger destination.
func createVolume(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) (*libvirtxml.DomainDiskSource, error) {
	source := &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: m.To}}
	volume := libvirtxml.StorageVolume{Name: filepath.Base(m.To), Capacity: &libvirtxml.StorageVolumeSize{Value: m.Total}}
	return source, withPool(ctx, h, m.Pool, func(pool *libvirt.StoragePool) error {
		text, err := volume.Marshal()
		if err != nil {
			return err
		}
		created, err := pool.StorageVolCreateXML(text, 0)
		if err != nil {
			return err
		}
		defer created.Free()
		if info, err := created.GetInfo(); err != nil || info.Capacity != m.Total {
			source.Slices = &libvirtxml.DomainDiskSlices{Slices: []libvirtxml.DomainDiskSlice{{Type: "storage", Size: uint(m.Total)}}}
		}
		return nil
	})
}

// deleteVolume deletes the block device of a move that has failed.
func deleteVolume(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) error {
	return withPool(ctx, h, m.Pool, func(pool *libvirt.StoragePool) error {
		volume, err := pool.LookupStorageVolByName(filepath.Base(m.To))
		if err != nil {
			return err
		}
		defer volume.Free()
		return volume.Delete(0)
	})
}

// checkDestination checks that dir is a suitable place for the disks of a guest, and returns its free space in bytes.
func checkDestination(dir, diskDir, guest string) (free uint64, err error) {
	var fs unix.Statfs_t
	statfsErr := unix.Statfs(dir, &fs)
	st, err := os.Stat(dir)
	switch {
	case err != nil || statfsErr != nil || !st.IsDir() || !filepath.IsAbs(dir):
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

// inMemory reports whether dir is on tmpfs or ramfs.
func inMemory(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && (fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC)
}

// chooseFile returns a path in dir that neither exists nor is in chosen, and adds it to chosen. A raw or qcow2 file
// keeps its original name and format. Other disks are named after defaultName, and become qcow2 unless they were raw.
func chooseFile(dir, defaultName string, origin core.Origin, chosen map[string]bool) (path, format string) {
	format = "qcow2"
	if origin.Format == "raw" {
		format = "raw"
	}
	name := defaultName + "." + format
	if origin.Format == format && filepath.IsAbs(origin.Path) && !isDevice(origin.Path) {
		name = filepath.Base(origin.Path)
	}
	return unusedPath(dir, name, chosen), format
}

var notInVolumeNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]`)

// volumeName returns the name of the original if that was a volume too.
func volumeName(defaultName string, origin core.Origin) string {
	if isDevice(origin.Path) {
		return filepath.Base(origin.Path)
	}
	return notInVolumeNames.ReplaceAllString(defaultName, "_")
}

func unusedPath(dir, name string, chosen map[string]bool) string {
	path := filepath.Join(dir, name)
	for n, ext := 2, filepath.Ext(name); ; n++ {
		if _, err := os.Lstat(path); err != nil && !chosen[path] {
			chosen[path] = true
			return path
		}
		path = filepath.Join(dir, fmt.Sprint(strings.TrimSuffix(name, ext), "-", n, ext))
	}
}
