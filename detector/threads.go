package detector

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"golang.org/x/sys/unix"
)

// When a process is killed, the last thread to exit frees its memory, and all other threads disappear immediately.
// So of any two threads, at least one reveals the kill without delay. The main thread is unsuitable, because it
// remains until all others have exited.
const sentinelCount = 2

// awaitThreadExit returns when a long-lived thread of the process has exited, or ctx is cancelled. It returns
// immediately if the process has too few threads.
func awaitThreadExit(ctx context.Context, pid int) {
	tids := oldestThreads(pid)
	if len(tids) < sentinelCount {
		return
	}
	if err := awaitThreadFDs(ctx, tids); err != nil {
		probeThreads(ctx, pid, tids)
	}
}

// oldestThreads returns up to sentinelCount threads other than the main thread. QEMU's oldest threads live as long as
// the process, unlike its I/O workers.
func oldestThreads(pid int) (tids []int) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1 + sentinelCount) // The kernel lists threads in the order of their creation.
	for _, name := range names {
		if tid, err := strconv.Atoi(name); err == nil && tid != pid {
			tids = append(tids, tid)
		}
	}
	return tids
}

// awaitThreadFDs waits, without polling, until one of the threads has exited or ctx is cancelled. It fails before
// Linux 6.9, which introduced pidfds for threads.
func awaitThreadFDs(ctx context.Context, tids []int) error {
	ctx, cancel := context.WithCancel(ctx)
	var watches sync.WaitGroup
	defer watches.Wait()
	defer cancel()
	for _, tid := range tids {
		fd, err := unix.PidfdOpen(tid, unix.PIDFD_NONBLOCK|unix.PIDFD_THREAD)
		if err != nil {
			return fmt.Errorf("open pidfd of thread %d: %w", tid, err)
		}
		watches.Go(func() {
			defer cancel()
			pidfd := os.NewFile(uintptr(fd), "pidfd")
			defer pidfd.Close()
			awaitReadable(ctx, pidfd)
		})
	}
	<-ctx.Done()
	return nil
}

// probeThreads is the fallback for older kernels. It sends the null signal to the threads until one of them no longer
// exists, which is far cheaper than reading /proc. The probes of all processes are aligned, so the number of wake-ups
// does not grow with the number of guests.
func probeThreads(ctx context.Context, pid int, tids []int) {
	exited := func(tid int) bool { return unix.Tgkill(pid, tid, 0) != nil }
	for ctx.Err() == nil && !slices.ContainsFunc(tids, exited) {
		_ = wait.Sleep(ctx, time.Until(time.Now().Truncate(maxExitPoll).Add(maxExitPoll)))
	}
}
