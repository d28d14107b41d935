package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// supervisorSocket is the descriptor on which the child process receives the seccomp listener.
const supervisorSocket = 3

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
