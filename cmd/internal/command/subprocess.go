package command

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// ExitNotRun is the exit code if the user's command could not be run. env and timeout use the same one.
const ExitNotRun = 125

// commandGrace is how long an interrupted command has between SIGTERM and SIGKILL.
const commandGrace = 30 * time.Second

// RunCommand runs a user's command on this machine, with additional environment variables. If the command fails, the
// returned error makes hamgr exit with the same code.
func (a *App) RunCommand(ctx context.Context, argv []string, environment ...string) error {
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	c.Env = append(os.Environ(), environment...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, a.Stdout(), Unfiltered(a.ErrOut)
	c.Cancel, c.WaitDelay = func() error { return c.Process.Signal(syscall.SIGTERM) }, commandGrace
	err := c.Run()
	if err == nil {
		return nil
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return &ExitStatus{Status: ExitNotRun, Err: err}
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return &ExitStatus{Status: 128 + int(status.Signal())} // the shell's convention
	}
	return &ExitStatus{Status: exit.ExitCode()}
}
