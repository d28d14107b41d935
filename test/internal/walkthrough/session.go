package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// session is an SSH session from the workstation to the guest.
type session struct {
	ssh    *exec.Cmd
	input  io.WriteCloser
	output io.ReadCloser
}

func (u *user) logIn(ctx context.Context) (err error) {
	// The guest's agent starts before its SSH server.
	s := &session{ssh: u.lab.Host("client").Command(ctx,
		"ssh", "-o", "StrictHostKeyChecking=accept-new", "-o", "ConnectionAttempts=120", "debian@"+guestAddress, "sh")}
	s.ssh.Stderr = os.Stderr
	if s.input, err = s.ssh.StdinPipe(); err != nil {
		return err
	}
	if s.output, err = s.ssh.StdoutPipe(); err != nil {
		return err
	}
	if err := s.ssh.Start(); err != nil {
		return fmt.Errorf("start ssh: %w", err)
	}
	u.session = s
	return u.checkSession(ctx)
}

// checkSession runs a command in the session that logIn has opened.
func (u *user) checkSession(context.Context) error {
	s := u.session
	defer time.AfterFunc(settleLimit, func() { s.output.Close() }).Stop()
	if _, err := fmt.Fprintln(s.input, "hostname"); err != nil {
		return fmt.Errorf("write to the SSH session: %w", err)
	}
	name, err := bufio.NewReader(s.output).ReadString('\n')
	if err != nil {
		return fmt.Errorf("read from the SSH session: %w", err)
	}
	if name != "web1\n" {
		return fmt.Errorf("the guest's name is %q instead of web1", name)
	}
	fmt.Println("The SSH session responds.")
	return nil
}

func (u *user) logOut() {
	if u.session != nil {
		u.session.ssh.Process.Kill()
		u.session.ssh.Wait()
	}
}
