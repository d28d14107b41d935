package detector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"golang.org/x/sys/unix"
)

const (
	// minExitPoll and maxExitPoll bound the interval at which /proc is read once a process may be exiting.
	minExitPoll = time.Millisecond
	maxExitPoll = 20 * time.Millisecond
	// reapLimit is how long to wait for the parent to collect the exit status.
	reapLimit = 50 * time.Millisecond
	reapPoll  = 500 * time.Microsecond
)

// Process watches one process through a pidfd (Linux 5.10 or later), so a later process with the same PID is never
// mistaken for it.
//
// A pidfd becomes readable only after the kernel has freed the process's memory, which takes seconds for a large
// guest. The process's sockets close just as late. To notice a kill earlier, Process also waits for one of the
// process's threads to exit, and then checks in /proc whether all threads are exiting.
type Process struct {
	PID int

	stop      context.CancelFunc
	ended     chan struct{}
	done      chan struct{} // closed when the watch is over; status and hasStatus are final from then on
	status    unix.WaitStatus
	hasStatus bool
}

// WatchProcess watches a process until it exits or Close is called. If the process does not exist, the error wraps
// unix.ESRCH.
func WatchProcess(pid int) (_ *Process, err error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("detector: watch process %d: %w", pid, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Process{PID: pid, stop: stop, ended: make(chan struct{}), done: make(chan struct{})}
	go p.watch(ctx, fd)
	return p, nil
}

// watch returns when the process has exited or ctx is cancelled. It closes the pidfd.
func (p *Process) watch(ctx context.Context, fd int) {
	defer close(p.done)
	pidfd := os.NewFile(uintptr(fd), "pidfd")
	defer pidfd.Close()

	var killWatch sync.WaitGroup
	killWatch.Go(func() {
		defer p.stop()
		p.status, p.hasStatus = p.awaitKill(ctx, fd)
	})
	exited := awaitReadable(ctx, pidfd)
	p.stop()
	killWatch.Wait()
	switch {
	case p.hasStatus:
		close(p.ended)
	case exited:
		zombie, ok := p.thread("stat") // Read it before the parent reaps the process.
		p.status, p.hasStatus = zombie.status, ok && zombie.state == 'Z' && unreaped(fd)
		close(p.ended)
		if !p.hasStatus {
			p.status, p.hasStatus = exitStatus(fd)
		}
	}
}

// awaitKill returns the exit status as soon as a signal has made all threads exit, or false when ctx is cancelled.
func (p *Process) awaitKill(ctx context.Context, fd int) (unix.WaitStatus, bool) {
	awaitThreadExit(ctx, p.PID)
	for interval := minExitPoll; ctx.Err() == nil; interval = min(2*interval, maxExitPoll) {
		if status, ok := p.dying(fd); ok {
			return status, true
		}
		_ = wait.Sleep(ctx, interval)
	}
	return 0, false
}

// Close stops watching. If the process is still running, Ended is never closed.
func (p *Process) Close() { p.stop() }

// Ended is closed when the process has exited, or has been killed and can no longer run any of its own code.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// HasEnded reports whether Ended is closed.
func (p *Process) HasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// Killed reports whether the process was terminated by a signal other than a request to quit. It returns false if the
// process is running or its exit status is unknown. It blocks for at most reapLimit.
func (p *Process) Killed() bool {
	if !p.HasEnded() {
		return false
	}
	<-p.done
	if !p.hasStatus || !p.status.Signaled() {
		return false
	}
	switch p.status.Signal() {
	case unix.SIGTERM, unix.SIGINT, unix.SIGHUP: // The request arrived before the process had a signal handler.
		return false
	}
	return true
}

// Orderly reports whether the process exited with status 0. It returns false if the process is running or its exit
// status is unknown. It blocks for at most reapLimit.
func (p *Process) Orderly() bool {
	if !p.HasEnded() {
		return false
	}
	<-p.done
	return p.hasStatus && p.status.Exited() && p.status.ExitStatus() == 0
}

// awaitReadable waits in the runtime's poller until a pidfd is readable. It returns false if ctx is cancelled first.
func awaitReadable(ctx context.Context, pidfd *os.File) bool {
	raw, err := pidfd.SyscallConn()
	if err != nil {
		return false
	}
	defer context.AfterFunc(ctx, func() { _ = pidfd.SetReadDeadline(time.Unix(1, 0)) })()
	return raw.Read(readable) == nil
}

func readable(fd uintptr) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return err == nil && n == 1
		}
	}
}

// unreaped reports whether the process still owns its PID, in which case /proc describes this process.
func unreaped(fd int) bool { return unix.PidfdSendSignal(fd, 0, nil, 0) == nil }

// exitStatus waits for the parent to reap the process, and reads the exit status from the pidfd. This requires
// Linux 6.15 or later (PIDFD_INFO_EXIT).
func exitStatus(fd int) (unix.WaitStatus, bool) {
	for end := time.Now().Add(reapLimit); time.Now().Before(end); time.Sleep(reapPoll) {
		info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
		if err := unix.IoctlPidfdInfo(fd, &info); err != nil {
			return 0, false
		}
		if info.Mask&unix.PIDFD_INFO_EXIT != 0 {
			return unix.WaitStatus(info.Exit_code), true
		}
	}
	return 0, false
}

// thread holds the fields of proc_pid_stat(5) that describe a thread's exit.
type thread struct {
	state  byte
	flags  uint64
	status unix.WaitStatus // 0 until it is known
}

const (
	pfExiting = 0x4 // PF_EXITING (include/linux/sched.h)

	statState  = 3 // field numbers, as in proc_pid_stat(5)
	statFlags  = 9
	statStatus = 52
)

func parseThread(stat []byte) (t thread, ok bool) {
	_, after, ok := bytes.Cut(stat[max(0, bytes.LastIndexByte(stat, ')')):], []byte(" "))
	fields := bytes.Fields(after)
	if !ok || len(fields) <= statStatus-statState {
		return t, false
	}
	flags, err := strconv.ParseUint(string(fields[statFlags-statState]), 10, 64)
	if err != nil {
		return t, false
	}
	status, err := strconv.Atoi(string(fields[statStatus-statState]))
	return thread{fields[0][0], flags, unix.WaitStatus(status)}, err == nil
}

// thread reads a stat file below the process's /proc directory. A thread that no longer exists counts as exiting.
func (p *Process) thread(file string) (thread, bool) {
	b, err := os.ReadFile(p.proc(file))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return thread{flags: pfExiting}, true
	}
	return parseThread(b)
}

func (p *Process) proc(file string) string { return filepath.Join("/proc", strconv.Itoa(p.PID), file) }

// dying reports whether a signal has made every thread of the process exit, and returns the exit status.
func (p *Process) dying(fd int) (unix.WaitStatus, bool) {
	t, ok := p.thread("stat")
	if !ok || t.flags&pfExiting == 0 || !t.status.Signaled() {
		return 0, false
	}
	threads, err := os.ReadDir(p.proc("task"))
	if err != nil {
		return 0, false
	}
	for _, e := range threads {
		if x, ok := p.thread(filepath.Join("task", e.Name(), "stat")); !ok || x.flags&pfExiting == 0 {
			return 0, false
		}
	}
	return t.status, unreaped(fd)
}
