package preflight

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// backingMisfits: an image of the same name on a disk of this host's own would be another guest's, or an old copy.
func backingMisfits(disks []image.Disk) (list []string) {
	for _, d := range disks {
		if d.Backing == nil || !filepath.IsAbs(d.Backing.Path) {
			continue
		}
		var st unix.Stat_t
		switch err := unix.Stat(d.Backing.Path, &st); {
		case err != nil:
			list = append(list, fmt.Sprintf("%s, the guest's disk %s, cannot be reached (%v); mount the shared storage here as on the guest's host, or protect the guest with --copy-shared", d.Backing.Path, d.Target, err))
		case d.Backing.Inode != 0 && st.Ino != d.Backing.Inode:
			list = append(list, fmt.Sprintf("%s is not the same file as on the guest's host, where it is the guest's disk %s; mount the shared storage here too, or protect the guest with --copy-shared", d.Backing.Path, d.Target))
		}
	}
	return list
}

// CheckDiskDir are the reasons why replicas of these disks cannot be in a directory of this host, each with
// what to do. What is in former would make room. The directory is made if it is not there.
func CheckDiskDir(ctx context.Context, dir, former string, disks []image.Disk) ([]string, error) {
	return virt.Bounded(ctx, "check "+dir, func() ([]string, error) { return diskMisfits(dir, former, disks) }) // a disk may hang
}

func diskMisfits(dir, former string, disks []image.Disk) ([]string, error) {
	if len(disks) == 0 {
		return nil, nil
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU has to pass, and has no need to look around
		return nil, fmt.Errorf("directory for disks: %w", err)
	}
	var need uint64
	for _, d := range disks {
		need += d.Allocated
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return nil, fmt.Errorf("directory for disks: %s: %w", dir, err)
	}
	if shared := image.SharedFileSystems[uint32(fs.Type)]; shared != "" {
		return []string{fmt.Sprintf("%s is on shared storage (%s), so replicas would not survive a storage failure and hosts would overwrite each other's files; set disk_dir to a local disk", dir, shared)}, nil
	}
	var list []string
	if free := storage.Room(dir) + image.Usage(former); free < need {
		list = append(list, fmt.Sprintf("the guest's disks need %d MiB, but %s has only %d MiB free; free some space, or set disk_dir to a larger file system", need>>20, dir, free>>20))
	}
	direct, err := takesDirect(dir)
	if err != nil {
		return nil, fmt.Errorf("directory for disks: %w", err)
	}
	if !direct {
		list = append(list, fmt.Sprintf("the file system of %s does not support direct I/O (O_DIRECT); set disk_dir to one that does, such as ext4 or XFS", dir))
	}
	closed, err := definition.ClosedDir(dir)
	if closed != "" {
		list = append(list, fmt.Sprintf("QEMU's user has no permission to traverse %s; run chmod o+x %s", closed, closed))
	}
	return list, err
}

// takesDirect tries direct I/O on a file that nobody sees.
func takesDirect(dir string) (bool, error) {
	f, err := os.CreateTemp(dir, ".direct*")
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return false, err
	}
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_DIRECT)
	if errors.Is(err, unix.EINVAL) {
		return false, nil
	}
	return err == nil, err
}

// libvirt writes files for each guest that it starts: its definition, a key, its UEFI variables. Where there is no room for them, no guest starts.

var ownFiles = []string{"/etc/libvirt/qemu", "/var/lib/libvirt/qemu"}

// ownFilesTake is what they take at most, in bytes.
const ownFilesTake = 1 << 20

func ownFilesMisfits(dirs []string) (list []string) {
	for _, dir := range dirs {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) != nil { // libvirt makes it
			continue
		}
		if fs.Bfree*uint64(fs.Bsize) < ownFilesTake || fs.Files > 0 && fs.Ffree == 0 {
			list = append(list, fmt.Sprintf("the file system of %s is full, and libvirt needs to write there to start a guest; free some space", dir))
		}
	}
	return list
}
