package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ioctlTrim is FITRIM, which discards the free blocks of a file system.
const ioctlTrim = 0xc0185879

// NewSlow is like New, for a device that serves its requests at the given speed. It also needs /dev/fuse.
//
// The device is a loop device on a FUSE file, whose server delays the replies. Linux's loop driver does not pass on
// further requests of a cgroup while one of its flushes or discards is in progress.
func NewSlow(size int64, speed Speed) (*Volume, error) {
	if size < minSlowSize {
		return nil, fmt.Errorf("create slow volume: size is %d bytes, want at least %d", size, minSlowSize)
	}
	// A small journal would fill up, and make the file system wait for the device more often than a real one does.
	v := &Volume{fsType: "ext4", options: []string{"-J", "size=64"}, size: size / blockSize * blockSize, slow: true}
	err := v.create()
	if err == nil {
		err = v.SetSpeed(speed)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create slow volume: %w", err), v.Close())
	}
	return v, nil
}

// minSlowSize leaves space for files beside the journal.
const minSlowSize = 256 << 20

// SetSpeed changes the speed of a volume from NewSlow, for all requests that have not started yet. A test can prepare
// and check its files at the zero Speed.
func (v *Volume) SetSpeed(speed Speed) error {
	if !v.slow {
		return errors.New("set the speed of a volume: it was not created as a slow one")
	}
	if err := binary.Write(v.speeds, binary.NativeEndian, speed); err != nil {
		return fmt.Errorf("set the speed of a volume: %w", err)
	}
	return nil
}

// BytesRead returns the amount of data that the device has read since it was created.
func (v *Volume) BytesRead() (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(v.device.path, &stat); err != nil {
		return 0, fmt.Errorf("find the device of a volume: %w", err)
	}
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Rdev), unix.Minor(stat.Rdev)))
	if err != nil {
		return 0, err
	}
	var requests, merged, sectors int64
	_, err = fmt.Sscan(string(counters), &requests, &merged, &sectors)
	return sectorSize * sectors, err
}

// Trim releases the memory that holds the blocks of deleted files.
func (v *Volume) Trim() error {
	return v.withRoot("trim", func(fd int) error {
		if err := unix.Syncfs(fd); err != nil { // ext4 frees blocks only when it commits its journal.
			return err
		}
		all := struct{ start, length, minLength uint64 }{length: math.MaxUint64}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ioctlTrim, uintptr(unsafe.Pointer(&all))); errno != 0 {
			return errno
		}
		return nil
	})
}

// delayed returns a file with the contents of image, and a pipe that takes each new Speed of that file. A server process
// runs until the file is no longer in use. It delays nothing until the first Speed, and after the pipe is closed.
//
// The server cannot be a goroutine: a process that is killed during I/O on its own FUSE file never exits.
func delayed(image *os.File) (file *os.File, speeds io.WriteCloser, err error) {
	// os.OpenFile would add the descriptor to the runtime's poller, which every request would then wake.
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	fuse := os.NewFile(uintptr(fd), "/dev/fuse")
	defer fuse.Close()
	root, err := mount("fuse", "fd", strconv.Itoa(fd), "rootmode", "100600", "user_id", "0", "group_id", "0")
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()

	server := exec.Command("/proc/self/exe")
	server.Args, server.ExtraFiles = []string{serverName}, []*os.File{fuse, image}
	server.Stderr = os.Stderr
	// In the caller's mount namespace, the server would keep alive the very mount whose end it waits for.
	server.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Unshareflags: syscall.CLONE_NEWNS}
	if speeds, err = server.StdinPipe(); err != nil {
		return nil, nil, err
	}
	if err := server.Start(); err != nil {
		return nil, nil, fmt.Errorf("start the server of a slow device: %w", err)
	}
	go server.Wait()
	fuse.Close() // Requests now fail if the server exits, instead of waiting forever.

	if fd, err = unix.Open(pathOf(root), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open the file of a slow device: %w", err), speeds.Close())
	}
	return os.NewFile(uintptr(fd), "slow image"), speeds, nil
}
