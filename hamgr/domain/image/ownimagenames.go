package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file renames a guest's own images, and makes devices read-only. It keeps no record; see ownimageaside.go.

const (
	asideMark = "hamgr-base"
	// maxVolumeName is LVM's limit for the names of a volume and its group together.
	maxVolumeName = 124
	maxLinks      = 8
)

// placeholderFor returns the target of the dangling link that level 14 put in the place of a set-aside file.
func placeholderFor(uuid string) string { return "set aside, see hamgr disks/" + uuid }

// CanSetAside reports whether the image at path can be renamed, so that using that path fails afterwards. That holds
// for a file, and for a logical volume whose name is part of the path.
func CanSetAside(ctx context.Context, path string) bool {
	name, err := nameToChange(ctx, path)
	return name != "" && err == nil
}

// nameToChange returns the Own.Name of the image at path.
func nameToChange(ctx context.Context, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", nil
	}
	info, err := statImage(ctx, path)
	if err != nil {
		return "", err
	}
	return storageid.Call(ctx, path, func() (string, error) {
		names := linkChain(path)
		switch {
		case info.Mode().IsRegular() && len(names) == 1:
			return path, nil
		case info.Mode().IsRegular():
			return asuser.Read(path, filepath.EvalSymlinks)
		}

		sys, err := sysDirOf(path)
		if err != nil {
			return "", err
		}
		return logicalVolume(sys, names), nil
	})
}

// sysDirOf returns the directory in /sys that describes a block device. Tests replace it.
var sysDirOf = func(path string) (string, error) {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)), err
}

// isThin reports whether a logical volume is known to lie in a thin or VDO pool, or to be a snapshot.
func isThin(path string) bool {
	sys, err := sysDirOf(path)
	return err == nil && liesOnPool(sys)
}

// poolLayer matches the device mapper's UUID of the devices that LVM puts below such volumes.
var poolLayer = regexp.MustCompile(`^LVM-.*-(tpool|pool|vpool|cow)\s*$`)

func liesOnPool(sys string) bool {
	uuid, _ := os.ReadFile(sys + "/dm/uuid") // Other devices lack it.
	below, _ := filepath.Glob(sys + "/slaves/*")
	return poolLayer.Match(uuid) || slices.ContainsFunc(below, liesOnPool)
}

// linkChain returns path, and the names to which it leads through symbolic links.
func linkChain(path string) []string {
	names := []string{path}
	for len(names) < maxLinks {
		target, err := asuser.Read(path, os.Readlink)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path, names = target, append(names, target)
	}
	return names
}

// mappedVolume matches the device mapper's name for a logical volume, in which LVM doubles the hyphens of both parts.
var mappedVolume = regexp.MustCompile(`^((?:[^-]|--)+)-((?:[^-]|--)+)$`)

// logicalVolume returns /dev/VG/LV for the device with this directory in /sys, if it is a logical volume and renaming
// it invalidates one of the names. A link with its UUID would survive.
func logicalVolume(sys string, names []string) string {
	uuid, _ := os.ReadFile(sys + "/dm/uuid") // Other devices lack both files.
	text, _ := os.ReadFile(sys + "/dm/name")
	mapped := strings.TrimSpace(string(text))
	parts := mappedVolume.FindStringSubmatch(mapped)
	if parts == nil || !strings.HasPrefix(string(uuid), "LVM-") {
		return ""
	}

	volume := strings.ReplaceAll("/dev/"+parts[1]+"/"+parts[2], "--", "-")
	changing := []string{volume, "/dev/mapper/" + mapped, "/dev/disk/by-id/dm-name-" + mapped}
	if !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(changing, name) }) {
		return ""
	}
	return volume
}

// asideName returns the nth choice for the set-aside name, from 1. It shortens a name that would be too long.
func (o Own) asideName(n int) string {
	dir, name := filepath.Split(o.Name)
	suffix, limit := "."+asideMark, unix.NAME_MAX
	if o.Block { // The device mapper's name doubles each hyphen.
		suffix = "-" + asideMark
		limit = maxVolumeName - len(filepath.Base(dir)) - strings.Count(o.Name+suffix+"-", "-")
	}
	if n > 1 {
		suffix += "-" + strconv.Itoa(n)
	}
	keep := max(min(len(name), limit-len(suffix)), 1)
	return dir + strings.ToValidUTF8(name[:keep], "") + suffix
}

// ownersName returns the name that an image has been given back, if path is the link that level 14 has left for the
// running QEMU. It returns any other path unchanged.
func ownersName(path string) string {
	if !filepath.IsAbs(path) || !strings.Contains(filepath.Base(path), asideMark) {
		return path
	}
	link, err := lookAt(context.Background(), path)
	if err != nil || link.target == "" || strings.Contains(link.target, "/") {
		return path
	}
	return filepath.Join(filepath.Dir(path), link.target)
}

// dirEntry is what a name refers to, without following a link.
type dirEntry struct {
	exists bool
	target string // of a symbolic link
}

func lookAt(ctx context.Context, path string) (dirEntry, error) {
	return storageid.Call(ctx, path, func() (dirEntry, error) {
		switch target, err := asuser.Read(path, os.Readlink); {
		case errors.Is(err, fs.ErrNotExist):
			return dirEntry{}, nil
		case errors.Is(err, unix.EINVAL):
			return dirEntry{exists: true}, nil
		default:
			return dirEntry{err == nil, target}, err
		}
	})
}

// changeEntry calls change with a name for path that cannot be redirected, and makes the result durable. On a share
// with root_squash, it acts as the directory's owner.
func changeEntry(ctx context.Context, path string, change func(pinned string) error) error {
	return changeStorage(ctx, path, func() error {
		return asuser.OrOwner(filepath.Dir(path), func() error {
			return safepath.Beside(path, func(pinned string) error {
				if err := change(pinned); err != nil {
					return err
				}
				return durable.SyncDir(filepath.Dir(pinned))
			})
		})
	})
}

// linkIfFree creates a symbolic link, unless something has that name.
func linkIfFree(ctx context.Context, target, path string) error {
	if entry, err := lookAt(ctx, path); err != nil || entry.exists {
		return err
	}
	return changeEntry(ctx, path, func(pinned string) error { return os.Symlink(target, pinned) })
}

// removeLink removes path if it is a symbolic link with this target.
func removeLink(ctx context.Context, target, path string) error {
	if entry, err := lookAt(ctx, path); err != nil || entry.target != target {
		return err
	}
	return changeEntry(ctx, path, os.Remove)
}

// rename renames the image within its directory or its volume group. The caller must have checked that the new name is
// free or a link of hamgr's, because NFS cannot refuse to replace a file.
func (o Own) rename(ctx context.Context, from, to string) error {
	if o.Block {
		return lvm(ctx, "lvrename", from, to)
	}
	return changeEntry(ctx, from, func(pinned string) error {
		return os.Rename(pinned, filepath.Join(filepath.Dir(pinned), filepath.Base(to)))
	})
}

// lvm runs one of LVM's commands.
func lvm(ctx context.Context, args ...string) error {
	return changeStorage(ctx, args[len(args)-1], func() error {
		// Killing the command could leave the volume suspended.
		output, err := exec.CommandContext(context.WithoutCancel(ctx), "lvm", args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, strings.TrimSpace(string(output)))
		}
		return nil
	})
}

// setReadOnly changes whether the device at path can be written to. For a logical volume that outlasts a reboot, and keeps
// LVM from merging a snapshot into it. If LVM refuses, the kernel's flag is set instead, and the volume is unfit.
func (o *Own) setReadOnly(ctx context.Context, path string, readOnly bool) error {
	permission, flag := "rw", 0
	if readOnly {
		permission, flag = "r", 1
	}
	var lvmErr error
	if o.Name != "" { // LVM also fails if there is nothing to change, so only the result counts.
		lvmErr = lvm(ctx, "lvchange", "--permission", permission, path)
	}
	// The kernel's flag is separate from LVM's, so lvchange alone could no longer make the volume writable.
	if now, err := isReadOnly(ctx, path); err == nil && now == readOnly {
		return nil
	}
	if readOnly && o.Unfit == "" {
		o.Unfit = "LVM did not make it read-only"
	}

	err := changeStorage(ctx, path, func() error {
		_, err := readImage(path, func(f *os.File) (any, error) { return nil, unix.IoctlSetPointerInt(int(f.Fd()), unix.BLKROSET, flag) })
		return err
	})
	if err != nil {
		return fmt.Errorf("change the write protection of %s: %w", path, err)
	}
	if now, err := isReadOnly(ctx, path); err != nil || now != readOnly {
		return errors.Join(fmt.Errorf("%s is still read-only", path), lvmErr, err)
	}
	return nil
}

// isReadOnly reports whether a block device refuses writes. It does not open the device, which would make it busy.
func isReadOnly(ctx context.Context, path string) (bool, error) {
	return storageid.Call(ctx, path, func() (bool, error) {
		sys, err := sysDirOf(path)
		if err != nil {
			return false, &fs.PathError{Op: "stat", Path: path, Err: err}
		}
		flag, err := os.ReadFile(sys + "/ro")
		return strings.TrimSpace(string(flag)) == "1", err
	})
}

// checkUnclaimed returns ErrImageInUse if a block device is mounted, or lies below another one. Neither takes a lock.
func checkUnclaimed(ctx context.Context, path string) error {
	_, err := storageid.Call(ctx, path, func() (any, error) {
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_EXCL, 0)
		if err != nil {
			return nil, err
		}
		return nil, f.Close()
	})
	if errors.Is(err, unix.EBUSY) {
		return ErrImageInUse
	}
	return err
}

// queryLock is F_OFD_GETLK. Tests replace it.
var queryLock = func(f *os.File, lock *unix.Flock_t) error { return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, lock) }

// checkUnlocked returns ErrImageInUse if a QEMU or one of its tools has an image open. On a share, that includes those
// of other hosts.
func checkUnlocked(ctx context.Context, path string) error {
	return checkLock(ctx, path, unix.Flock_t{Type: unix.F_WRLCK})
}

// awaitUnlocked is checkUnlocked, but waits for a QEMU that is exiting.
func awaitUnlocked(ctx context.Context, path string) (err error) {
	wait.Within(ctx, storagePatience, drainPoll, func() bool {
		err = checkUnlocked(ctx, path)
		return err == nil
	})
	return err
}

// checkLock returns ErrImageInUse if another program has a lock on an image that conflicts with the given one.
func checkLock(ctx context.Context, path string, wanted unix.Flock_t) error {
	locked, err := storageid.Call(ctx, path, func() (bool, error) {
		return readImage(path, func(f *os.File) (bool, error) {
			lock := wanted
			switch err := queryLock(f, &lock); {
			case errors.Is(err, errors.ErrUnsupported): // The file system has no locks. ENOLCK is a failure of NFS.
				return false, nil
			case err != nil:
				return false, &fs.PathError{Op: "query the locks of", Path: path, Err: err}
			}
			return lock.Type != unix.F_UNLCK, nil
		})
	})
	if locked {
		return ErrImageInUse
	}
	return err
}
