package preflight

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// What a guest reads and never writes is not copied to its backup: its firmware, its kernel, its read-only disks. Each host has to have the
// same under the same name.

// File is one that a guest reads.
type File = apiv1.File

const (
	// A file of up to sumPieces*sumPiece bytes is read as a whole, and as many pieces of a larger one: an image of a DVD must not keep
	// a guest from being protected. Hosts compare the sums: another way to make them needs another field.
	sumPieces, sumPiece = 256, 512 << 10
	// sumLimit bounds how long anybody waits for the sums of all files of a guest. The reading goes on, and the next who asks has the result.
	sumLimit = 2 * time.Second
)

// sums are those of files that have not changed since they were read.
type sums struct{ known sync.Map } // a func() (string, error) by sumKey

var checksums sums

type sumKey struct {
	path           string
	inode, dev     uint64
	size, modified int64
}

// of reads a file unless it, or somebody who reads it now, knows the sum.
func (s *sums) of(f *os.File, st unix.Stat_t, size int64) (string, error) {
	if st.Mode&unix.S_IFMT != unix.S_IFREG { // a device does not say when it was changed
		return sumOf(f, size)
	}
	key := sumKey{f.Name(), st.Ino, st.Dev, size, st.Mtim.Nano()}
	read, _ := s.known.LoadOrStore(key, sync.OnceValues(func() (string, error) { return sumOf(f, size) }))
	text, err := read.(func() (string, error))()
	if err != nil {
		s.known.Delete(key)
	}
	return text, err
}

// sumOf reads a file, or evenly spaced pieces of a large one, its beginning and its end among them.
func sumOf(f io.ReaderAt, size int64) (string, error) {
	h := sha256.New()
	pieces, step := int64(1), int64(0)
	length := size
	if size > sumPieces*sumPiece {
		pieces, length = sumPieces, sumPiece
		step = (size - sumPiece) / (sumPieces - 1)
	}
	for i := range pieces {
		at := i * step
		if i == pieces-1 {
			at = size - length
		}
		if _, err := io.Copy(h, io.NewSectionReader(f, at, length)); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// look fills in what this host knows of a file at a path. Errors: fs.ErrNotExist.
func (s *sums) look(f File, path string, withSum bool) (File, error) {
	file, err := os.Open(path)
	if errors.Is(err, unix.ENOMEDIUM) { // an empty drive
		return f, nil
	}
	if err != nil {
		return f, err
	}
	defer file.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return f, err
	}
	if f.Size, err = file.Seek(0, io.SeekEnd); err != nil {
		return f, err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		f.Inode, f.Modified = st.Ino, st.Mtim.Nano()
	}
	if withSum && !f.Template {
		f.Sum, err = s.of(file, st, f.Size)
	}
	return f, err
}

// contents are the files that a guest which runs here reads, with all that can be known of them in time.
func contents(ctx context.Context, h *virt.Host, i virt.Info) ([]File, error) {
	ctx, cancel := context.WithTimeout(ctx, sumLimit)
	defer cancel()
	list := files(i.Domain, false)
	for at, f := range list {
		path, _, err := locate(ctx, h, f.Path)
		if err != nil {
			return nil, err
		}
		if path == "" {
			continue
		}
		known, err := virt.Bounded(ctx, "read "+path, func() (File, error) { return checksums.look(f, path, true) })
		if err == nil { // else the other host has to have a file of that name, and no more is known
			list[at] = known
		}
	}
	return list, nil
}

// MissingFiles names the files of a guest that runs here which nobody could open any more: it would not start again.
func MissingFiles(ctx context.Context, h *virt.Host, i virt.Info) []string {
	list, _ := virt.Bounded(ctx, "look for the files of "+i.Name, func() (list []string, _ error) {
		for _, f := range files(i.Domain, false) {
			_, err := os.Stat(f.Path)
			if filepath.IsAbs(f.Path) && !f.Optional && !f.Template && errors.Is(err, fs.ErrNotExist) {
				list = append(list, fmt.Sprintf("%s, which the guest uses, no longer exists; %s", f.Path, without(i.Domain, f.Path)))
			}
		}
		return list, nil
	})
	return list
}

// fileMisfits compares the files that a guest reads with those of this host. Of an older host only their names are known.
func fileMisfits(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, n Needs) (list []string, err error) {
	reading, cancel := context.WithTimeout(ctx, sumLimit)
	defer cancel()
	wanted := slices.Clone(n.Files)
	anew := n.QEMUVersion == "" && len(n.Disks) == 0 && n.Host == "" // else its disks come from its host, or have come
	for _, f := range files(d, anew) {
		if !slices.ContainsFunc(wanted, func(w File) bool { return w.Path == f.Path }) {
			wanted = append(wanted, f)
		}
	}
	for _, f := range wanted {
		path, missing, err := locate(ctx, h, f.Path)
		if err != nil {
			return list, err
		}
		if _, err := os.Stat(path); path != "" && errors.Is(err, fs.ErrNotExist) {
			missing = fmt.Sprintf("%s is missing, but the guest uses it; copy it from %s", path, from(n, f, path))
			if n.Host != "" && f.Modified == 0 && f.Sum == "" {
				missing = fmt.Sprintf("%s is missing, and is gone or unreadable on %s too; %s", path, n.Host, without(d, f.Path))
			}
		}
		if missing != "" {
			if !f.Optional && (n.QEMUVersion != "" || !image.IsMedium(d, f.Path)) { // a guest that is booted does without
				list = append(list, missing)
			}
			continue
		}
		same, err := virt.Bounded(reading, "read "+path, func() (bool, error) { return checksums.same(allowFirmwareUpdate(d, f), path) })
		if err == nil && !same {
			list = append(list, fmt.Sprintf("its %s differs from the file that the guest uses; copy it from %s", path, from(n, f, path)))
		}
	}
	return list, nil
}

// without is how a guest that runs does without a file that is gone.
func without(d *libvirtxml.Domain, path string) string {
	for _, disk := range guestxml.Devices(d).Disks {
		switch {
		case disk.Source == nil || disk.Target == nil || image.SourceName(disk.Source) != path:
		case disk.Device == "cdrom" || disk.Device == "floppy":
			return fmt.Sprintf("eject it: virsh change-media %s %s --eject", shell.Arg(d.Name), disk.Target.Dev)
		default:
			return fmt.Sprintf("detach that disk: virsh detach-disk %s %s", shell.Arg(d.Name), disk.Target.Dev)
		}
	}
	return "restore the file, or remove it from the guest's definition (virsh edit) and restart the guest"
}

// from says where a file is to be copied from.
func from(n Needs, f File, path string) string {
	if n.Host == "" || !filepath.IsAbs(f.Path) {
		return "the guest's host"
	}
	return fmt.Sprintf("%s (scp -p %s:%s %s)", n.Host, n.Host, f.Path, path)
}

// same compares a file of another host with the one at a path. It reads only where nothing else tells them apart: the same file on shared storage
// has the same inode.
func (s *sums) same(f File, path string) (bool, error) {
	if path == "" {
		return true, nil
	}
	here, err := s.look(f, path, false)
	switch {
	case err != nil || f.Modified == 0 && f.Sum == "": // the other host has not looked at it
		return true, err
	case here.Size != f.Size:
		return false, nil
	case f.Sum == "" || f.Inode != 0 && here.Inode == f.Inode && here.Modified == f.Modified:
		return true, nil
	}
	here, err = s.look(f, path, true)
	return here.Sum == f.Sum, err
}

// locate finds a file of a guest on this host. A volume has the path that libvirt's pool gives it, or none that can be read; missing says what the
// host lacks for it.
func locate(ctx context.Context, h *virt.Host, name string) (path, missing string, err error) {
	if filepath.IsAbs(name) {
		return name, "", nil
	}
	pool, volume, _ := strings.Cut(name, "/")
	err = h.WithConnection(ctx, "look for the volume "+name, func(c *libvirt.Connect) error {
		p, err := c.LookupStoragePoolByName(pool)
		if virt.HasCode(err, libvirt.ERR_NO_STORAGE_POOL) {
			missing = fmt.Sprintf("libvirt has no storage pool %s, which contains a disk of the guest; define and start it (virsh pool-define)", pool)
			return nil
		}
		if err != nil {
			return err
		}
		defer p.Free()
		if active, err := p.IsActive(); err != nil || !active {
			missing = fmt.Sprintf("libvirt's storage pool %s, which contains a disk of the guest, is not active; run virsh pool-start %s", pool, shell.Arg(pool))
			return err
		}
		v, err := p.LookupStorageVolByName(volume)
		if virt.HasCode(err, libvirt.ERR_NO_STORAGE_VOL) {
			missing = fmt.Sprintf("libvirt's storage pool %s has no volume %s, which the guest uses; copy it from the guest's host, and run virsh pool-refresh %s", pool, volume, shell.Arg(pool))
			return nil
		}
		if err != nil {
			return err
		}
		defer v.Free()
		path, err = v.GetPath()
		return err
	})
	if !filepath.IsAbs(path) { // QEMU reaches it over a network
		path = ""
	}
	return path, missing, err
}

// files are those that a host must have for a guest: its firmware, its kernel and its read-only disks. A
// guest that is started anew from what is there needs its writable disks, too; else it brings them.
func files(d *libvirtxml.Domain, anew bool) (list []File) {
	add := func(f File) {
		if f.Path = strings.TrimSpace(f.Path); f.Path != "" {
			list = append(list, f)
		}
	}
	if os := d.OS; os != nil {
		for _, path := range []string{os.Kernel, os.Initrd, os.DTB, os.Shim} {
			add(File{Path: path})
		}
		if os.Loader != nil {
			add(File{Path: os.Loader.Path})
		}
		if os.NVRam != nil { // libvirt makes the guest's own from it
			add(File{Path: os.NVRam.Template, Template: true})
		}
		if os.ACPI != nil {
			for _, table := range os.ACPI.Tables {
				add(File{Path: table.Path})
			}
		}
	}
	for _, path := range guestxml.FirmwareConfigFiles(d) {
		add(File{Path: path})
	}
	v := guestxml.Devices(d)
	for _, n := range v.Interfaces {
		if n.ROM != nil && n.ROM.File != nil {
			add(File{Path: *n.ROM.File})
		}
	}
	brings := guestxml.WritableDisks(d)
	for i := range v.Disks {
		disk := &v.Disks[i]
		if disk.Source == nil || !anew && slices.Contains(brings, disk) {
			continue
		}
		optional := disk.Source.StartupPolicy == "optional"
		add(File{Path: image.SourceName(disk.Source), Optional: optional})
		for b := disk.BackingStore; b != nil && b.Source != nil; b = b.BackingStore {
			add(File{Path: image.SourceName(b.Source), Optional: optional})
		}
	}
	return list
}
