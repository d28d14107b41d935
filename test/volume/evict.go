package volume

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Evict drops the clean pages of a file from the page cache, as memory pressure would. The next read then shows what
// the device really holds.
func Evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("evict %s: %w", path, err)
	}
	return nil
}

// IsCached reports whether the page cache has a byte of a file. Unlike a read that must not wait, it starts no I/O.
func IsCached(path string, offset int64) (cached bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	size := int64(os.Getpagesize())
	page, err := unix.Mmap(int(f.Fd()), offset/size*size, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(page)) }()

	var state byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(size), uintptr(unsafe.Pointer(&state)))
	if errno != 0 {
		return false, errno
	}
	return state&1 != 0, nil
}
