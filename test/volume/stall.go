package volume

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// From linux/userfaultfd.h.
const (
	uffdVersion     = 0xaa
	uffdioAPI       = 0xc018aa3f
	uffdioRegister  = 0xc020aa00
	uffdModeMissing = 1
	uffdMessageSize = 32
)

// stallTimeout limits the wait for a stall to take effect.
const stallTimeout = 30 * time.Second

// Stall blocks all writes to the device until resume is called. Writes to the page cache still succeed, but fsync
// waits.
//
// It holds the lock of the image file with a write from a page that userfaultfd withholds. Unlike a frozen file system,
// this ends when the process is killed.
func (v *Volume) Stall() (resume func() error, err error) {
	v.mu.Lock()
	image, err := os.OpenFile(pathOf(v.pool)+"/image", os.O_WRONLY, 0)
	v.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("stall volume: %w", err)
	}
	page, faults, err := withheldPage()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("stall volume: %w", err), image.Close())
	}
	written := make(chan error, 1)
	go func() {
		_, err := image.WriteAt(page[:1], 0) // This byte is in front of the partition.
		written <- errors.Join(err, image.Close(), unix.Munmap(page))
	}()
	resume = sync.OnceValue(func() error { return errors.Join(faults.Close(), <-written) })
	if err = faults.SetReadDeadline(time.Now().Add(stallTimeout)); err == nil {
		_, err = faults.Read(make([]byte, uffdMessageSize))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("stall volume: %w", err), faults.Close())
	}
	return resume, nil
}

// withheldPage maps a page whose readers block until faults is closed. faults delivers a message for each of them.
func withheldPage() (page []byte, faults *os.File, err error) {
	page, err = unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, nil, fmt.Errorf("mmap: %w", err)
	}
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|unix.O_NONBLOCK, 0, 0)
	if errno != 0 {
		return nil, nil, errors.Join(fmt.Errorf("userfaultfd: %w", errno), unix.Munmap(page))
	}
	ioctl := func(request uintptr, argument [4]uint64) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(unsafe.Pointer(&argument))); errno != 0 {
			return fmt.Errorf("configure userfaultfd: %w", errno)
		}
		return nil
	}
	address := uint64(uintptr(unsafe.Pointer(&page[0])))
	err = errors.Join(ioctl(uffdioAPI, [4]uint64{uffdVersion}),
		ioctl(uffdioRegister, [4]uint64{address, uint64(len(page)), uffdModeMissing}))
	if err != nil {
		return nil, nil, errors.Join(err, unix.Close(int(fd)), unix.Munmap(page))
	}
	return page, os.NewFile(fd, "userfaultfd"), nil
}
