package qmp

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// Process is a QEMU that hamgr starts for itself, without anybody's guest. Its monitor is a socket pair, so it leaves
// no files. It ends with hamgr.
type Process struct {
	Ctx     context.Context // ends when the process does
	PID     int
	Monitor *net.UnixConn // for NewSocket
	said    tail
	cancel  context.CancelCauseFunc
	gone    chan struct{} // closed when the process has been waited for
}

// StartProcess runs a QEMU until ctx ends or Stop is called.
func StartProcess(ctx context.Context, args []string) (*Process, error) {
	return StartProcessAs(ctx, nil, args)
}

// StartProcessAs is StartProcess for a QEMU that runs as another user, unless that is nil.
func StartProcessAs(ctx context.Context, user *syscall.Credential, args []string) (*Process, error) {
	ours, theirs, err := SocketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	p := &Process{Monitor: ours, gone: make(chan struct{})}
	p.Ctx, p.cancel = context.WithCancelCause(ctx)
	started := make(chan error)
	go p.run(append(args, "-chardev", "socket,id=hamgr,fd=3", "-qmp", "chardev:hamgr"), user, theirs, started)
	if err := <-started; err != nil {
		p.Stop()
		return nil, err
	}
	return p, nil
}

// run owns the process. It keeps to one thread, since the parent-death signal, which ends
// QEMU with a hamgr that is killed, is bound to the thread that started it.
func (p *Process) run(args []string, user *syscall.Credential, monitor *os.File, started chan<- error) {
	defer close(p.gone)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(p.Ctx, args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Credential: user}
	cmd.ExtraFiles = []*os.File{monitor}
	cmd.Stderr = &p.said
	cmd.WaitDelay = time.Second // should something else hold its stderr
	err := cmd.Start()
	if err == nil {
		p.PID = cmd.Process.Pid
	}
	if started <- err; err != nil {
		return
	}
	_ = cmd.Wait()
	p.cancel(fmt.Errorf("QEMU exited: %v", cmd.ProcessState))
}

// Stop kills the process and waits for it.
func (p *Process) Stop() {
	p.cancel(nil)
	p.Monitor.Close()
	<-p.gone
}

// Says adds QEMU's own words to an error.
func (p *Process) Says(err error) string {
	if text := p.said.String(); text != "" {
		return fmt.Sprintf("%v; QEMU says: %s", err, text)
	}
	return err.Error()
}

// tail keeps the first KiB of what is written to it: QEMU's first complaint is the cause.
type tail struct{ b []byte }

func (t *tail) Write(b []byte) (int, error) {
	t.b = append(t.b, b[:min(len(b), 1024-len(t.b))]...)
	return len(b), nil
}

func (t *tail) String() string { return string(bytes.TrimSpace(t.b)) }

// SocketPair gives a connection, and its other end as a file to pass to QEMU.
func SocketPair() (*net.UnixConn, *os.File, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("qmp: socket pair: %w", err)
	}
	theirs, ours := os.NewFile(uintptr(fds[0]), "qemu"), os.NewFile(uintptr(fds[1]), "agent")
	defer ours.Close() // FileConn takes a copy
	conn, err := net.FileConn(ours)
	if err != nil {
		theirs.Close()
		return nil, nil, fmt.Errorf("qmp: socket pair: %w", err)
	}
	return conn.(*net.UnixConn), theirs, nil
}
