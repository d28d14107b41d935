package detector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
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

	stop   context.CancelFunc
	ended  chan struct{}
	known  chan struct{} // closed when the watch is over; status and said are final from then on
	status unix.WaitStatus
	said   bool // the kernel has reported the status
}

// WatchProcess watches a process until it exits or Close is called. If the process does not exist, the error wraps
// unix.ESRCH.
func WatchProcess(pid int) (_ *Process, err error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("detector: watch process %d: %w", pid, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Process{PID: pid, stop: stop, ended: make(chan struct{}), known: make(chan struct{})}
	go p.watch(ctx, fd)
	return p, nil
}

// watch returns when the process has exited or ctx is cancelled. It closes the pidfd.
func (p *Process) watch(ctx context.Context, fd int) {
	defer close(p.known)
	pidfd := os.NewFile(uintptr(fd), "pidfd")
	defer pidfd.Close()

	var killWatch sync.WaitGroup
	killWatch.Go(func() {
		defer p.stop()
		p.status, p.said = p.awaitKill(ctx, fd)
	})
	exited := awaitReadable(ctx, pidfd)
	p.stop()
	killWatch.Wait()
	switch {
	case p.said:
		close(p.ended)
	case exited:
		zombie, ok := p.thread("stat") // Read it before the parent reaps the process.
		p.status, p.said = zombie.status, ok && zombie.state == 'Z' && present(fd)
		close(p.ended)
		if !p.said {
			p.status, p.said = exitStatus(fd)
		}
	}
}

// awaitKill returns the exit status as soon as a signal has made all threads exit, or false when ctx is cancelled.
func (p *Process) awaitKill(ctx context.Context, fd int) (unix.WaitStatus, bool) {
	awaitThreadExit(ctx, p.PID)
	for backoff := (wait.Backoff{Min: minExitPoll, Max: maxExitPoll}); ctx.Err() == nil; {
		if status, ok := p.dying(fd); ok {
			return status, true
		}
		_ = wait.Sleep(ctx, backoff.Next())
	}
	return 0, false
}

// Close stops watching. If the process is still running, Ended is never closed.
func (p *Process) Close() { p.stop() }

// Ended is closed when the process has exited, or has been killed and can no longer run any of its own code.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// HasEnded says that Ended is closed.
func (p *Process) HasEnded() bool { return wait.IsClosed(p.ended) }

// Killed says that the process has ended by a signal that none can turn into an orderly
// end of its own. false: it lives, ended otherwise, or the kernel does not tell. It waits
// for at most reapLimit.
func (p *Process) Killed() bool {
	if !p.HasEnded() {
		return false
	}
	<-p.known
	asked := []unix.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP} // somebody asked, before it could listen
	return p.said && p.status.Signaled() && !slices.Contains(asked, p.status.Signal())
}

// Orderly says that the process has ended by itself and called that a success. false: it
// lives, ended otherwise, or the kernel does not tell. It waits for at most reapLimit.
func (p *Process) Orderly() bool {
	if !p.HasEnded() {
		return false
	}
	<-p.known
	return p.said && p.status.Exited() && p.status.ExitStatus() == 0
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

// present says that nobody has waited for the process yet, so that what /proc says under its
// number is said of it.
func present(fd int) bool { return unix.PidfdSendSignal(fd, 0, nil, 0) == nil }

// exitStatus asks for what a pidfd keeps of a process that was waited for: Linux 6.15 and
// later (PIDFD_INFO_EXIT in include/uapi/linux/pidfd.h). It waits for the parent.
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

// thread is what proc_pid_stat(5) says of a thread's end.
type thread struct {
	state  byte
	flags  uint64
	status unix.WaitStatus // 0 until it is known
}

const (
	pfExiting = 0x4 // PF_EXITING (include/linux/sched.h)

	statState  = 3 // fields, by their numbers in the manual
	statFlags  = 9
	statStatus = 52
)

func parseThread(stat []byte) (t thread, ok bool) {
	_, after, ok := bytes.Cut(stat[max(0, bytes.LastIndexByte(stat, ')')):], []byte(" "))
	fields := bytes.Fields(after)
	if !ok || len(fields) <= statStatus-statState {
		return t, false
	}
	flags, flagsErr := strconv.ParseUint(string(fields[statFlags-statState]), 10, 64)
	status, err := strconv.Atoi(string(fields[statStatus-statState]))
	return thread{fields[0][0], flags, unix.WaitStatus(status)}, flagsErr == nil && err == nil
}

// thread reads a file below the process's directory. A thread that is gone is in its exit.
func (p *Process) thread(file string) (thread, bool) {
	b, err := os.ReadFile(p.proc(file))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return thread{flags: pfExiting}, true
	}
	return parseThread(b)
}

func (p *Process) proc(file string) string { return filepath.Join("/proc", strconv.Itoa(p.PID), file) }

// dying says that a signal has put every thread of the process into its exit.
func (p *Process) dying(fd int) (unix.WaitStatus, bool) {
	t, ok := p.thread("stat")
	if !ok || t.flags&pfExiting == 0 || !t.status.Signaled() {
		return 0, false
	}
	return t.status, p.allThreadsExit() && present(fd)
}

func (p *Process) allThreadsExit() bool {
	threads, err := os.ReadDir(p.proc("task"))
	for _, e := range threads {
		if x, ok := p.thread(filepath.Join("task", e.Name(), "stat")); !ok || x.flags&pfExiting == 0 {
			return false
		}
	}
	return err == nil
}

// Exiting reports whether the process has exited successfully, but the kernel is still freeing its memory. Ended is
// closed only after that.
func (p *Process) Exiting() bool {
	t, ok := p.thread("stat")
	succeeded := ok && t.flags&pfExiting != 0 && t.status == 0
	return succeeded && p.allThreadsExit() && !wait.IsClosed(p.known)
}
