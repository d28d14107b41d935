// Package sysmon reduces the CPU time of the Go runtime's monitor thread.
//
// Whenever a program wakes up, that thread polls every 20 µs until the program is idle again. The daemon wakes up
// hundreds of times a second, so the polling takes about a quarter of its CPU time. The runtime has no setting for
// it, but Linux has one: a thread's timer slack says how late its sleeps may end.
//
// The monitor runs neither timers nor goroutines. It only frees a processor whose goroutine is blocked in a system call
// or has run for 10 ms. The slack therefore delays other work only while all processors are occupied. If many
// goroutines block at once, however, each keeps its processor for up to two of the monitor's sleeps, and a heartbeat
// can wait behind all of them. The fewer processors a host has, the smaller the slack must be.
package sysmon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	slackPerProcessor = 250 * time.Microsecond
	maxSlack          = 2 * time.Millisecond
	// checkInterval is how long a thread that the monitor has started can keep the slack that it has inherited.
	checkInterval = time.Second
)

// Relax lets the monitor sleep longer, until ctx ends or an error occurs. It needs CAP_SYS_NICE.
func Relax(ctx context.Context) error {
	return procFS("/proc").relax(ctx, slackFor(runtime.GOMAXPROCS(0)))
}

func slackFor(processors int) time.Duration {
	return min(time.Duration(processors)*slackPerProcessor, maxSlack)
}

// procFS is the mount point of the proc file system.
type procFS string

func (p procFS) relax(ctx context.Context, slack time.Duration) error {
	tids, err := p.threads()
	if err != nil {
		return err
	}
	if len(tids) < 2 {
		return errors.New("the process has no monitor thread")
	}
	main, monitor := tids[0], tids[1] // The monitor is the first thread that the runtime starts.
	normal, err := os.ReadFile(p.slackFile(main))
	if err != nil {
		return err
	}
	if err := p.setSlack(monitor, strconv.AppendInt(nil, slack.Nanoseconds(), 10)); err != nil {
		return err
	}

	known := map[string]bool{monitor: true}
	for err == nil && wait.Sleep(ctx, checkInterval) == nil {
		known, err = p.resetOthers(known, normal)
	}
	_, restoreErr := p.resetOthers(nil, normal)
	return errors.Join(err, p.setSlack(monitor, normal), restoreErr)
}

// resetOthers gives the normal slack to all threads that are not known, and returns the current threads.
func (p procFS) resetOthers(known map[string]bool, normal []byte) (map[string]bool, error) {
	tids, err := p.threads()
	current := map[string]bool{}
	for _, tid := range tids {
		current[tid] = true
		if !known[tid] {
			err = errors.Join(err, p.setSlack(tid, normal))
		}
	}
	return current, err
}

// threads returns the IDs of this process's threads. The kernel lists them in the order of their creation.
func (p procFS) threads() ([]string, error) {
	dir, err := os.Open(filepath.Join(string(p), "self/task"))
	if err != nil {
		return nil, fmt.Errorf("list the threads: %w", err)
	}
	defer dir.Close()
	return dir.Readdirnames(0)
}

func (p procFS) slackFile(tid string) string { return filepath.Join(string(p), tid, "timerslack_ns") }

// setSlack ignores a thread that has exited.
func (p procFS) setSlack(tid string, nanoseconds []byte) error {
	err := os.WriteFile(p.slackFile(tid), nanoseconds, 0o600)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
