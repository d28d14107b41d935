package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// execSupervised starts the supervisor with the given flags, and replaces this process with the command.
func execSupervised(flags, command []string) error {
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	child := exec.Command("/proc/self/exe", append([]string{"-supervisor"}, flags...)...)
	child.Stderr, child.ExtraFiles = os.Stderr, []*os.File{os.NewFile(uintptr(pair[1]), "socket")}
	if err := child.Start(); err != nil {
		return err
	}
	runtime.LockOSThread() // The filter belongs to this thread, which is the only one that survives exec.
	listener, err := inject.Install(filter())
	if err != nil {
		return fmt.Errorf("install the seccomp filter: %w", err)
	}
	if err := unix.Sendmsg(pair[0], []byte{0}, unix.UnixRights(int(listener)), nil, 0); err != nil {
		return err
	}
	return syscall.Exec(program, command, os.Environ())
}
