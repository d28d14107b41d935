package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// A waiting QEMU has its images open only for reading. When the guest resumes, QEMU opens their paths again for writing,
// and locks them. So a standby proves nothing about a later change of an owner, a mode or a link. Neither does a trial
// prove that no program has locked the real images.

// QEMU locks one byte of an image for each permission that it holds, and another for each that it denies to others
// (RAW_LOCK_PERM_BASE and RAW_LOCK_SHARED_BASE in block/file-posix.c).
const (
	writesByte       = 101
	deniesWritesByte = 201
)

// guestFiles are the files that a guest's QEMU writes to.
type guestFiles struct {
	owner     asuser.User // runs QEMU
	images    []image.Image
	variables string // the path of the image with the UEFI variables, if that is among them
}

// filesOf returns the replica's disks.
func filesOf(ctx context.Context, h *virt.Host, def *libvirtxml.Domain, spec Spec) (f guestFiles, err error) {
	for _, target := range slices.Sorted(maps.Keys(spec.Disks)) {
		f.images = append(f.images, spec.Disks[target])
	}
	if len(f.images) > 0 || guestxml.VariablesFile(def) != "" {
		f.owner, _, err = h.QEMUUser(ctx, def)
	}
	return f, err
}

// withVariables adds the file of the guest's UEFI variables, which a standby also has open.
func (f guestFiles) withVariables(def *libvirtxml.Domain) guestFiles {
	if f.variables = guestxml.VariablesFile(def); f.variables != "" {
		f.images = append(f.images, image.Image{Path: f.variables, Format: cmp.Or(def.OS.NVRam.Format, "raw")})
	}
	return f
}

// FileObstacle says why QEMU could not write to the guest's files if it resumed now, or returns "". It changes none of
// them, and is safe for concurrent use. After an error the answer is unknown.
func (s *Standby) FileObstacle(ctx context.Context) (string, error) { return s.files.obstacle(ctx) }

// FileObstacle is Standby.FileObstacle for a guest that would be booted from the disks in spec.
func FileObstacle(ctx context.Context, h *virt.Host, spec Spec) (string, error) {
	if len(spec.Disks) == 0 {
		return "", nil
	}
	def, err := guestxml.Parse(spec.XML)
	if err != nil {
		return "", err
	}
	files, err := filesOf(ctx, h, def, spec)
	if err != nil {
		return "", err
	}
	return files.obstacle(ctx)
}

func (f guestFiles) obstacle(ctx context.Context) (string, error) {
	for _, i := range f.images {
		why, err := storageid.Call(ctx, "the access to "+i.Path, func() (string, error) {
			if err := f.check(i.Path); err != nil {
				return err.Error(), nil
			}
			return "", nil
		})
		if why != "" || err != nil {
			return why, err
		}
	}
	return "", nil
}

// check ignores the owner and the mode of the file itself, because a failover sets those.
func (f guestFiles) check(path string) error {
	data := storage.DataOf(path)
	file, err := asuser.Read(data, func(path string) (*os.File, error) { return safepath.OpenFile(path, os.O_RDWR, 0) })
	if err != nil {
		return err
	}
	defer file.Close()
	// The guest itself locks UEFI variables that are on shared storage.
	if path != f.variables && (isLocked(file, writesByte) || isLocked(file, deniesWritesByte)) {
		return fmt.Errorf("another program, such as qemu-nbd or qemu-img, has locked %s; stop that program", data)
	}
	return cmp.Or(f.reach(filepath.Dir(path)), f.reach(filepath.Dir(data)))
}

func (f guestFiles) reach(dir string) error {
	if err := f.owner.Reach(dir); err != nil {
		return fmt.Errorf("QEMU's %w; give it the permission to search that directory", err)
	}
	return nil
}

func isLocked(file *os.File, at int64) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: at, Len: 1}
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// reclaim gives the files back to QEMU's user if a chown or a chmod has taken them away.
func (f guestFiles) reclaim(ctx context.Context) {
	_ = unlessStalled(ctx, func() bool {
		for _, i := range f.images {
			if f.owner != asuser.Self && !f.owner.Owns(i.Path) {
				_ = f.owner.Give(storage.DataOf(i.Path)) // QEMU may be able to open it anyway.
			}
		}
		return true
	})
}

// unlessStalled returns the result of a step that a failover can do without, or false if the storage is stalled.
func unlessStalled(ctx context.Context, step func() bool) bool {
	ok, _ := storageid.Once(ctx, storageid.Patience, "examine the guest's files", func() (bool, error) { return step(), nil })
	return ok
}

// watchLocks returns a function that reports whether QEMU has evidently opened all files for writing since.
func (f guestFiles) watchLocks(ctx context.Context) (taken func() bool) {
	conclusive := f.areRaw() && unlessStalled(ctx, func() bool { return f.haveWriters(false) })
	return func() bool { return conclusive && unlessStalled(ctx, func() bool { return f.haveWriters(true) }) }
}

// haveWriters reports whether each of the files is known to be locked for writing, or known not to be.
func (f guestFiles) haveWriters(want bool) bool {
	return !slices.ContainsFunc(f.images, func(i image.Image) bool {
		file, err := safepath.Open(storage.DataOf(i.Path))
		if err != nil {
			return true
		}
		defer file.Close()
		return isLocked(file, writesByte) != want
	})
}

// areRaw reports whether QEMU has nothing left to do that could fail once it has locked the files.
func (f guestFiles) areRaw() bool {
	return !slices.ContainsFunc(f.images, func(i image.Image) bool { return i.Format != "raw" })
}

// checkFirmwarePaths returns an error if installFirmware could not write the guest's UEFI variables or its TPM state, or
// if QEMU could not reach the variables. A trial must not install them, because they may be an older copy's.
func checkFirmwarePaths(ctx context.Context, h *virt.Host, def *libvirtxml.Domain) error {
	files, err := filesOf(ctx, h, def, Spec{})
	if err != nil {
		return err
	}
	if path := guestxml.VariablesFile(def); path != "" {
		dir := existingAbove(path)
		if err := cmp.Or(checkReplaceable(path, dir), files.reach(dir)); err != nil {
			return fmt.Errorf("the UEFI variables cannot be installed: %w", err)
		}
	}
	if path := guestxml.TPMFile(guestxml.TPMDir, def); path != "" {
		if err := checkReplaceable(path, existingAbove(path)); err != nil {
			return fmt.Errorf("the TPM state cannot be installed: %w", err)
		}
	}
	return nil
}

// existingAbove returns the nearest directory above path that exists.
func existingAbove(path string) string {
	dir := filepath.Dir(path)
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) && dir != path {
		return existingAbove(dir)
	}
	return dir
}

func checkReplaceable(path, dir string) error {
	return cmp.Or(safepath.RefusePlanted(path), safepath.With(dir, func(pinned string) error {
		if err := unix.Access(pinned, unix.W_OK); err != nil {
			return &fs.PathError{Op: "write to", Path: dir, Err: err}
		}
		return nil
	}))
}
