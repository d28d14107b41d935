package inject

import (
	"bytes"
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file lets a test see the system calls of a thread, and delay them or make them fail. It uses seccomp's
// notifications, so the code under test needs no hooks.

// Notification is a system call that waits for its answer. It has the layout of struct seccomp_notif.
type Notification struct {
	id     uint64
	Thread uint32
	_      uint32
	Call   int32
	_      uint32
	_      uint64
	Args   [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	errno int32 // negative
	flags uint32
}

// Listener receives the system calls that a filter selects. It is a file descriptor.
type Listener int

// Install applies a classic BPF program to the calling thread, which must be locked. Only a fatal signal interrupts a
// call that the listener has received.
func Install(filter []unix.SockFilter) (Listener, error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	// Since Linux 6.6, the two threads can hand a CPU to each other. That only saves time.
	_ = unix.IoctlSetInt(int(listener), unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP)
	return Listener(listener), nil
}

// Serve passes each intercepted call to handle, which must see to its Answer. It returns when no thread uses the filter
// any more.
func (l Listener) Serve(handle func(Notification)) error {
	for {
		ready := []unix.PollFd{{Fd: int32(l), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || ready[0].Revents&unix.POLLHUP != 0 {
			return err
		}
		var n Notification
		switch errno := l.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)); errno {
		case 0:
			handle(n)
		case unix.EINTR, unix.ENOENT: // The call was interrupted.
		default:
			return errno
		}
	}
}

// Answer makes a call fail, or lets the kernel execute it if errno is 0.
func (l Listener) Answer(n Notification, errno unix.Errno) {
	r := response{id: n.id, errno: -int32(errno)}
	if errno == 0 {
		r.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
	}
	// Any other error means that the caller was killed.
	for l.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) == unix.EINTR {
	}
}

func (l Listener) ioctl(request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(l), request, uintptr(argument))
	return errno
}

// StringAt returns a path in the caller's memory, or "" if that cannot be read.
func (n Notification) StringAt(address uint64) string {
	text := make([]byte, unix.PathMax)
	local := unix.Iovec{Base: &text[0]}
	local.SetLen(len(text))
	// The read is short if the string is near the end of its mapping.
	length, _ := unix.ProcessVMReadv(int(n.Thread), []unix.Iovec{local},
		[]unix.RemoteIovec{{Base: uintptr(address), Len: len(text)}}, 0)
	text, _, _ = bytes.Cut(text[:max(length, 0)], []byte{0})
	return string(text)
}
