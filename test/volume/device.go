package volume

import (
	"errors"
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// partitionStart is the offset of the file system in the image.
const partitionStart = 1 << 20

// device is the only partition of a loop device. Unlike the loop device itself, a partition can shrink while it is
// mounted without losing its cached blocks. The block layer then fails all I/O beyond the new end.
type device struct {
	loop *os.File // the kernel detaches the loop device when its last user closes it
	path string
}

func newDevice(image *os.File, size int64) (*device, error) {
	loop, err := attachLoop(image)
	if err != nil {
		return nil, err
	}
	d := &device{loop: loop, path: loop.Name() + "p1"}
	if err := d.partition(unix.BLKPG_ADD_PARTITION, size); err != nil {
		return nil, errors.Join(err, loop.Close())
	}
	return d, nil
}

func attachLoop(image *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	// The device inherits O_DIRECT from the image, and then has several requests in flight.
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Size: sectorSize}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_PARTSCAN
	for range 100 { // another process can take the free device first
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
		if errors.Is(err, unix.ENXIO) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if !errors.Is(err, unix.EBUSY) {
			return nil, fmt.Errorf("configure %s: %w", loop.Name(), err)
		}
	}
	return nil, fmt.Errorf("find a free loop device: %w", unix.EBUSY)
}

func (d *device) resize(size int64) error { return d.partition(unix.BLKPG_RESIZE_PARTITION, size) }

func (d *device) partition(operation int32, size int64) error {
	part := unix.BlkpgPartition{Start: partitionStart, Length: size, Pno: 1}
	arg := unix.BlkpgIoctlArg{Op: operation, Datalen: int32(unsafe.Sizeof(part)), Data: (*byte)(unsafe.Pointer(&part))}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.loop.Fd(), unix.BLKPG, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		return fmt.Errorf("set the size of %s: %w", d.path, errno)
	}
	return nil
}

// waitUnused waits until the kernel has released the file system on the device.
func (d *device) waitUnused(timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(5 * time.Millisecond) {
		f, err := os.OpenFile(d.path, os.O_RDONLY|unix.O_EXCL, 0)
		if err == nil {
			return f.Close()
		}
		if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
			return fmt.Errorf("wait for all files and mounts of the volume to be closed: %w", err)
		}
	}
}
