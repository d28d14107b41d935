package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// serverName is the name under which a program that uses this package runs as the server of a slow device.
const serverName = "hamgr-slow-volume"

// The server's descriptors.
const (
	speedsFD = 0
	fuseFD   = 3
	imageFD  = 4
)

// From linux/fuse.h.
const (
	fuseForget    = 2
	fuseGetattr   = 3
	fuseOpen      = 14
	fuseRead      = 15
	fuseWrite     = 16
	fuseStatfs    = 17
	fuseFsync     = 20
	fuseInit      = 26
	fuseInterrupt = 36
	fuseFallocate = 43

	fuseFeatures = 1<<0 | 1<<5 | 1<<15 | 1<<22 // ASYNC_READ, BIG_WRITES, ASYNC_DIO and MAX_PAGES
	fuseDirectIO = 1

	fuseInHeader  = 40 // the size of fuse_in_header
	fuseOutHeader = 16
	fuseWriteIn   = 40

	maxTransfer = 1 << 20
)

type fuseInitOut struct {
	Major, Minor, MaxReadahead, Flags  uint32
	MaxBackground, CongestionThreshold uint16
	MaxWrite, TimeGranularity          uint32
	MaxPages                           uint16
	_                                  [34]byte
}

type fuseAttrOut struct {
	ValidSeconds, _, Inode, Size uint64
	_                            [44]byte // blocks and times
	Mode, Links                  uint32
	_                            [20]byte
}

type fuseStatfsOut struct {
	_         [40]byte // numbers of blocks and files
	BlockSize uint32
	_         [36]byte
}

type fuseOpenOut struct {
	Handle   uint64
	Flags, _ uint32
}

func init() {
	if os.Args[0] != serverName {
		return
	}
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, -20) // A real device does not wait for a busy CPU.
	s := server{began: time.Now(), in: make([]byte, maxTransfer+blockSize), out: make([]byte, fuseOutHeader+maxTransfer)}
	if err := s.run(); !errors.Is(err, unix.ENODEV) { // The file system is gone.
		fmt.Fprintln(os.Stderr, "slow volume:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// server is a FUSE file system that consists of one file. It passes each request on to the image, and replies when the
// queue says so. It uses a single thread, because its CPU time is taken from the programs that are being measured.
type server struct {
	queue
	began   time.Time
	in, out []byte
}

func (s *server) run() error {
	if err := unix.SetNonblock(fuseFD, true); err != nil {
		return err
	}
	inputs := [2]unix.PollFd{{Fd: speedsFD, Events: unix.POLLIN}, {Fd: fuseFD, Events: unix.POLLIN}}
	for {
		if err := s.await(&inputs); err != nil {
			return err
		}
		now := time.Since(s.began)
		for r, ok := s.take(now); ok; r, ok = s.take(now) {
			if err := s.complete(r); err != nil {
				return err
			}
		}

		// A new speed comes first, so that it applies to every request that follows SetSpeed.
		switch {
		case inputs[0].Revents != 0:
			if binary.Read(os.Stdin, binary.NativeEndian, &s.speed) != nil { // The volume was closed.
				s.speed, inputs[0].Fd = Speed{}, -1
			}
		case inputs[1].Revents != 0:
			if err := s.receive(now); err != nil {
				return err
			}
		}
	}
}

// await returns when there is input or a request is due. A raw system call does not wake the runtime's other threads.
func (s *server) await(inputs *[2]unix.PollFd) error {
	timeout := unix.Timespec{Sec: 60}
	if due, ok := s.nextDue(); ok {
		timeout = unix.NsecToTimespec(int64(max(0, due-time.Since(s.began))))
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(inputs)), uintptr(len(inputs)), uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return fmt.Errorf("wait for requests: %w", errno)
	}
	return nil
}

// receive reads one request, and either queues it or replies to it.
func (s *server) receive(now time.Duration) error {
	n, err := unix.Read(fuseFD, s.in)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read a request: %w", err)
	}
	order := binary.NativeEndian
	r := request{opcode: order.Uint32(s.in[4:]), id: order.Uint64(s.in[8:]), arrived: now}
	body := s.in[fuseInHeader:n]

	switch r.opcode {
	case fuseRead:
		r.offset, r.length = int64(order.Uint64(body[8:])), int64(order.Uint32(body[16:]))
	case fuseWrite:
		r.offset, r.length = int64(order.Uint64(body[8:])), int64(order.Uint32(body[16:]))
		if n, err = unix.Pwrite(imageFD, body[fuseWriteIn:], r.offset); err == nil && int64(n) < r.length {
			err = unix.ENOSPC
		}
	case fuseFallocate: // a discard, or a write of zeroes
		r.offset = int64(order.Uint64(body[8:]))
		const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		err = unix.Fallocate(imageFD, punch, r.offset, int64(order.Uint64(body[16:])))
	case fuseFsync:
	case fuseForget, fuseInterrupt: // These take no reply.
		return nil
	default:
		return s.describe(r)
	}
	if err != nil {
		return s.reply(r, 0, err)
	}
	s.add(r)
	return nil
}

// describe replies to a request that does not reach the device.
func (s *server) describe(r request) error {
	var result any
	switch r.opcode {
	case fuseInit:
		result = fuseInitOut{
			Major: 7, Minor: 31, Flags: fuseFeatures, MaxBackground: 1024, CongestionThreshold: 1024,
			MaxWrite: maxTransfer, MaxPages: maxTransfer / blockSize,
		}
	case fuseGetattr:
		var stat unix.Stat_t
		if err := unix.Fstat(imageFD, &stat); err != nil {
			return s.reply(r, 0, err)
		}
		result = fuseAttrOut{ValidSeconds: 1 << 30, Inode: 1, Size: uint64(stat.Size), Mode: stat.Mode, Links: 1}
	case fuseStatfs: // The loop device offers discards only if it knows the block size.
		result = fuseStatfsOut{BlockSize: blockSize}
	case fuseOpen:
		result = fuseOpenOut{Flags: fuseDirectIO}
	default:
		return s.reply(r, 0, unix.ENOSYS)
	}
	n, err := binary.Encode(s.out[fuseOutHeader:], binary.NativeEndian, result)
	return s.reply(r, n, err)
}

// complete replies to a request that is due.
func (s *server) complete(r request) error {
	body := s.out[fuseOutHeader:]
	switch r.opcode {
	case fuseRead:
		n, err := unix.Pread(imageFD, body[:r.length], r.offset)
		return s.reply(r, n, err)
	case fuseWrite:
		binary.NativeEndian.PutUint64(body, uint64(r.length)) // fuse_write_out, with its padding
		return s.reply(r, 8, nil)
	}
	return s.reply(r, 0, nil)
}

// reply sends either the n bytes that follow the header in s.out, or a failure.
func (s *server) reply(r request, n int, failure error) error {
	var errno unix.Errno
	if failure != nil {
		n, errno = 0, unix.EIO
		if known, ok := errors.AsType[unix.Errno](failure); ok {
			errno = known
		}
	}
	binary.NativeEndian.PutUint32(s.out, uint32(fuseOutHeader+n))
	binary.NativeEndian.PutUint32(s.out[4:], -uint32(errno))
	binary.NativeEndian.PutUint64(s.out[8:], r.id)
	_, err := unix.Write(fuseFD, s.out[:fuseOutHeader+n])
	if err != nil && !errors.Is(err, unix.ENOENT) { // The kernel may have given up the request.
		return fmt.Errorf("send a reply: %w", err)
	}
	return nil
}
