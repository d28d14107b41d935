package main

import (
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
