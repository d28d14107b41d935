package domain

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/storage"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// DiskUse is how much the disks that hamgr has made below a directory take, in bytes, as far as that can be seen.
func DiskUse(dir string) (bytes uint64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		for _, made := range storage.Made(path) {
			var st unix.Stat_t
			if unix.Lstat(made, &st) == nil {
				bytes += uint64(st.Blocks) * 512
			}
		}
		return nil
	})
	return bytes
}

// DiskMisfits are the reasons why replicas of these disks cannot be in a directory of this host, each with
// what to do. What is in former would make room. The directory is made if it is not there.
func DiskMisfits(ctx context.Context, dir, former string, disks []Disk) ([]string, error) {
	return bounded(ctx, "check "+dir, func() ([]string, error) { return diskMisfits(dir, former, disks) }) // a disk may hang
}

func diskMisfits(dir, former string, disks []Disk) ([]string, error) {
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
	if shared := sharedFS[uint32(fs.Type)]; shared != "" {
		return []string{fmt.Sprintf("%s is on shared storage (%s), so replicas would not survive a storage failure and hosts would overwrite each other's files; set disk_dir to a local disk", dir, shared)}, nil
	}
	var list []string
	if free := storage.Room(dir) + DiskUse(former); free < need {
		list = append(list, fmt.Sprintf("the guest's disks need %d MiB, but %s has only %d MiB free; free some space, or set disk_dir to a larger file system", need>>20, dir, free>>20))
	}
	direct, err := takesDirect(dir)
	if err != nil {
		return nil, fmt.Errorf("directory for disks: %w", err)
	}
	if !direct {
		list = append(list, fmt.Sprintf("the file system of %s does not support direct I/O (O_DIRECT); set disk_dir to one that does, such as ext4 or XFS", dir))
	}
	closed, err := closedDir(dir)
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

// closedDir is the outermost directory on the way to a path that not everybody can pass through; empty: there
// is none.
func closedDir(path string) (closed string, err error) {
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return "", err
	}
	for ; ; path = filepath.Dir(path) {
		st, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if st.Mode()&0o001 == 0 {
			closed = path
		}
		if path == filepath.Dir(path) {
			return closed, nil
		}
	}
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

// own gives files that hamgr has made for a guest's QEMU to the user under whom that runs. libvirt does so when it starts the guest, but
// not with dynamic_ownership = 0 in qemu.conf, or where the guest's definition says so.
func (h *Host) own(ctx context.Context, d *libvirtxml.Domain, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	label, err := look(ctx, h, "get QEMU's user", func(c *libvirt.Connect) (string, error) { return runsQEMU(c, d) })
	if err != nil || label == "" {
		return err
	}
	uid, gid, err := idsOf(label)
	if err != nil {
		return fmt.Errorf("libvirt reports that QEMU runs as %q: %w", label, err)
	}
	for _, path := range paths {
		if err := os.Chown(path, uid, gid); err != nil {
			return fmt.Errorf("change the file's owner to QEMU's user: %w", err)
		}
	}
	return nil
}

// makeEmpty makes files that QEMU can write to, for libvirt to fill.
func (h *Host) makeEmpty(ctx context.Context, name string, paths []string) error {
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return fmt.Errorf("create an overlay file: %w", err)
		}
		f.Close()
	}
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	return h.own(ctx, i.Domain, paths)
}

const ownerModel = "dac"

// runsQEMU is the user and the group under which libvirt runs a guest's QEMU, as USER:GROUP; "": its own.
func runsQEMU(c *libvirt.Connect, d *libvirtxml.Domain) (string, error) {
	for _, s := range d.SecLabel {
		if s.Model == ownerModel && s.Label != "" {
			return s.Label, nil
		}
	}
	caps, err := capabilities(c)
	if err != nil {
		return "", err
	}
	for _, model := range caps.Host.SecModel {
		for _, label := range model.Labels {
			if model.Name == ownerModel && label.Type == d.Type {
				return label.Value, nil
			}
		}
	}
	return "", nil
}

// idsOf reads what libvirt has of an owner (virParseOwnershipIds): names, or numbers, which may have a plus sign.
func idsOf(label string) (uid, gid int, err error) {
	name, group, ok := strings.Cut(label, ":")
	if !ok {
		return 0, 0, errors.New("it has no group")
	}
	if u, e := user.Lookup(name); e == nil {
		name = u.Uid
	}
	if g, e := user.LookupGroup(group); e == nil {
		group = g.Gid
	}
	if uid, err = strconv.Atoi(name); err == nil {
		gid, err = strconv.Atoi(group)
	}
	return uid, gid, err
}
