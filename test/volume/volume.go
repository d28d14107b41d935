// Package volume provides a real file system whose storage can be made to fail: ext4 on a loop device that is backed by
// memory. A volume can lose power, fail write-back with EIO, die, and run out of space as a thin volume does. It can
// also be as slow as a SAN or a hard disk.
//
// The file system is never attached to the caller's mount namespace. It exists only as long as a file descriptor refers
// to it, so the kernel releases the mount, the loop device and the memory when the process exits or is killed.
//
// Isolate is for tests that replace directories of the system, or that need a directory to look as if it were on dm-crypt.
//
// The package needs root, mkfs.ext4 and Linux 5.8. A slow volume has a server process, for which one goroutine waits.
package volume

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	blockSize  = 4096
	sectorSize = 512

	// MinSize is the size of the smallest volume, in bytes.
	MinSize = 32 << 20

	// releaseTimeout limits the wait for the last user of the file system to close its files.
	releaseTimeout = 30 * time.Second

	// EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH stops the file system without writing data or the journal.
	ioctlShutdown = 0x8004587d
	noLogFlush    = 2
)

// Volume is an ext4 file system with injectable faults. It is safe for concurrent use.
type Volume struct {
	fsType   string
	options  []string // for mkfs, in addition to formatOptions
	size     int64
	metadata int64 // length of the journal and the tables, which are at the start of the device
	dir      string
	slow     bool
	speeds   io.WriteCloser // to the server of a slow volume

	mu     sync.Mutex
	pool   *os.File // mount of the tmpfs that holds the image
	device *device
	root   *os.File // mount of the file system; its descriptor number is part of dir
	died   bool     // the file system must be checked before it is mounted again
}

// New creates and mounts an empty volume of the given size in bytes. It uses memory only for the blocks that are
// written. The caller must close it.
func New(size int64) (*Volume, error) {
	if size < MinSize {
		return nil, fmt.Errorf("create volume: size is %d bytes, want at least %d", size, MinSize)
	}
	return newVolume("ext4", size)
}

func newVolume(fsType string, size int64, options ...string) (*Volume, error) {
	v := &Volume{fsType: fsType, options: options, size: size / blockSize * blockSize}
	if err := v.create(); err != nil {
		return nil, errors.Join(fmt.Errorf("create volume: %w", err), v.Close())
	}
	return v, nil
}

func (v *Volume) create() (err error) {
	if v.pool, err = mount("tmpfs", "size", v.poolSize()); err != nil {
		return err
	}
	image, err := os.Create(pathOf(v.pool) + "/image")
	if err != nil {
		return err
	}
	defer image.Close()
	if err := image.Truncate(partitionStart + v.size); err != nil {
		return err
	}
	backing := image
	if v.slow {
		if backing, v.speeds, err = delayed(image); err != nil {
			return err
		}
		defer backing.Close()
	}
	if v.device, err = newDevice(backing, v.size); err != nil {
		return err
	}
	if err := v.format(); err != nil {
		return err
	}
	if v.root, err = v.mountDevice(); err != nil {
		return err
	}
	v.dir = pathOf(v.root)

	// The faults spare the journal and the tables. Otherwise ext4 would turn read-only at the first error, which is far
	// easier to notice than data that was silently dropped.
	var stat unix.Statfs_t
	if err := unix.Statfs(v.dir, &stat); err != nil {
		return fmt.Errorf("statfs: %w", err)
	}
	v.metadata = v.size - int64(stat.Bfree)*blockSize
	if err := unix.Fallocate(int(image.Fd()), 0, partitionStart, v.metadata); err != nil {
		return fmt.Errorf("allocate the metadata: %w", err)
	}
	if err := os.RemoveAll(v.dir + "/lost+found"); err != nil {
		return err
	}
	return v.Sync()
}

var formatOptions = map[string][]string{
	"ext4": {"-b", strconv.Itoa(blockSize), "-m", "0", "-J", "size=8", "-N", "8192",
		"-O", "^resize_inode,sparse_super2", "-E", "packed_meta_blocks=1,num_backup_sb=0,nodiscard,lazy_itable_init=0"},
	"xfs": {"-m", "reflink=1"},
}

func (v *Volume) format() error {
	mkfs := exec.Command("mkfs."+v.fsType, formatOptions[v.fsType]...)
	mkfs.Args = append(mkfs.Args, v.options...)
	mkfs.Args = append(mkfs.Args, "-q", v.device.path)
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("mkfs.%s: %w: %s", v.fsType, err, out)
	}
	return nil
}

// Dir returns the root directory of the file system. The path is below /proc, stays the same after a power cut, and is
// valid for every root process in the caller's PID namespace. Do not resolve its symbolic links.
func (v *Volume) Dir() string { return v.dir }

// Mount returns another mount of the file system, for a process in another mount namespace to pass to Attach. Close
// the file afterwards. A mount does not survive a power cut.
func (v *Volume) Mount() (*os.File, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mountDevice()
}

func (v *Volume) mountDevice() (*os.File, error) { return mount(v.fsType, "source", v.device.path) }

// Sync makes everything durable that was written to the volume.
func (v *Volume) Sync() error {
	return v.withRoot("sync", unix.Syncfs)
}

func (v *Volume) withRoot(operation string, call func(fd int) error) error {
	dir, err := os.Open(v.dir)
	if err == nil {
		defer dir.Close()
		err = call(int(dir.Fd()))
	}
	if err != nil {
		return fmt.Errorf("%s volume: %w", operation, err)
	}
	return nil
}

func (v *Volume) poolSize() string { return strconv.FormatInt(2*v.size, 10) }

// Close releases the volume. The kernel frees it as soon as no file on it is open and no other mount is left.
func (v *Volume) Close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	var errs []error
	if v.speeds != nil {
		errs = append(errs, v.speeds.Close())
	}
	files := []*os.File{v.root, v.pool}
	if v.device != nil {
		files = append(files, v.device.loop)
	}
	for _, f := range files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
