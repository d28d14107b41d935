package preflight

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
)

// describe returns f with the size, the inode, the modification time and, optionally, the checksum of the file or
// device at path. For a drive without a medium it returns f unchanged.
func (c *checksumCache) describe(f File, path string, withChecksum bool) (File, error) {
	file, err := asuser.Read(path, os.Open)
	if errors.Is(err, unix.ENOMEDIUM) {
		return f, nil
	}
	if err != nil {
		return f, err
	}
	defer file.Close()

	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return f, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	f.Size, err = file.Seek(0, io.SeekEnd) // Unlike st.Size, this also works for a device.
	if err != nil {
		return f, err
	}
	regular := st.Mode&unix.S_IFMT == unix.S_IFREG
	if regular {
		f.Inode, f.Modified = st.Ino, st.Mtim.Nano()
	}

	switch {
	case !withChecksum || f.Template:
	case regular:
		f.Sum, err = c.cached(file, fileVersion{path, st.Ino, st.Dev, f.Size, f.Modified})
	default: // A device has no modification time, so its checksum cannot be cached.
		f.Sum, err = checksum(file, f.Size)
	}
	return f, err
}

// same reports whether the file at path matches another host's description of it. Whatever the description lacks counts
// as a match. The file is read only if necessary: on shared storage, it has the same inode and modification time.
func (c *checksumCache) same(remote File, path string) (bool, error) {
	if path == "" {
		return true, nil
	}
	local, err := c.describe(remote, path, false)
	identical := remote.Inode != 0 && local.Inode == remote.Inode && local.Modified == remote.Modified
	switch {
	case err != nil || !wasExamined(remote):
		return true, err
	case local.Size != remote.Size:
		return false, nil
	case remote.Sum == "" || identical:
		return true, nil
	}
	local, err = c.describe(remote, path, true)
	return local.Sum == remote.Sum, err
}

// wasExamined reports whether the host that described a file was able to open it.
func wasExamined(f File) bool { return f.Modified != 0 || f.Sum != "" }
