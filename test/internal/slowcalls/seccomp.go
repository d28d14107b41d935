package main

import (
	"errors"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// minRange is the smallest range of memory for which a call is intercepted. Calls for single pages are frequent, and
// their number does not depend on the guest's size.
const minRange = 1 << 20

var (
	fileCalls = []uint32{
		unix.SYS_FALLOCATE, unix.SYS_FTRUNCATE, unix.SYS_UNLINKAT, unix.SYS_CLOSE, unix.SYS_FSYNC, unix.SYS_FDATASYNC,
	}
	rangeCalls = []uint32{unix.SYS_MADVISE, unix.SYS_MUNMAP} // Their second argument is a length.
)

// notification is struct seccomp_notif.
type notification struct {
	id     uint64
	thread uint32
	_      uint32
	call   int32
	_      uint32
	_      uint64
	args   [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	_     int32
	flags uint32
}

// filter returns a classic BPF program for a little-endian machine.
func filter() (program []unix.SockFilter) {
	const (
		load    = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal   = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		atLeast = unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K

		callOffset, lengthLowOffset, lengthHighOffset = 0, 24, 28 // in struct seccomp_data
	)
	notify := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF}
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
	ifLong := []unix.SockFilter{
		{Code: load, K: lengthHighOffset}, {Code: atLeast, K: 1, Jt: 2},
		{Code: load, K: lengthLowOffset}, {Code: atLeast, K: minRange, Jf: 1},
		notify, allow,
	}
	program = append(program, unix.SockFilter{Code: load, K: callOffset})
	for _, call := range fileCalls {
		program = append(program, unix.SockFilter{Code: equal, K: call, Jf: 1}, notify)
	}
	for _, call := range rangeCalls {
		program = append(append(program, unix.SockFilter{Code: equal, K: call, Jf: uint8(len(ifLong))}), ifLong...)
	}
	return append(program, allow)
}

// installFilter applies the filter to the calling thread, and returns its listener. Only a fatal signal interrupts a
// delayed call.
func installFilter() (int, error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	instructions := filter()
	program := unix.SockFprog{Len: uint16(len(instructions)), Filter: &instructions[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(listener), nil
}

// serve lets each intercepted call continue after its delay. It returns when no process uses the filter any more.
func serve(listener int, delayOf func(notification) delay) error {
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || ready[0].Revents&unix.POLLHUP != 0 {
			return err
		}
		var n notification
		switch errno := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)); errno {
		case 0:
		case unix.EINTR, unix.ENOENT: // The call was interrupted.
			continue
		default:
			return errno
		}
		go func() {
			time.Sleep(delayOf(n).duration)
			r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// Any other error means that the caller was killed.
			for ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) == unix.EINTR {
			}
		}()
	}
}

func ioctl(fd int, request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument))
	return errno
}
