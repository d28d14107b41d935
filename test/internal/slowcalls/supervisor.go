package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// supervisorSocket is the descriptor on which the child process receives the seccomp listener.
const supervisorSocket = 3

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

// supervise delays system calls until the daemon and its children have exited.
func supervise(c costs, logFile string) error {
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT) // The daemon needs its system calls while it shuts down.
	delays, err := os.OpenFile(logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer delays.Close()
	fd, err := receiveDescriptor(supervisorSocket)
	if err != nil {
		return fmt.Errorf("receive the seccomp listener: %w", err)
	}
	listener := inject.Listener(fd)
	return listener.Serve(func(n inject.Notification) {
		go func() {
			d := c.of(n)
			if d.duration > 0 {
				fmt.Fprintf(delays, "%s %.6f\n", d.work, d.duration.Seconds())
			}
			time.Sleep(d.duration)
			listener.Answer(n, 0)
		}()
	})
}

func receiveDescriptor(socket int) (int, error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(socket, make([]byte, 1), control, 0)
	if err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) == 0 {
		return 0, errors.Join(err, errors.New("the parent sent no descriptor"))
	}
	descriptors, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, err
	}
	return descriptors[0], nil
}
