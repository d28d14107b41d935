package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
)

// programs lists the processes whose CPU time a guest's protection adds to.
var programs = []string{"hamgr", "qemu-system", "libvirtd"}

const (
	idleRest = 5 * time.Second // for a cluster that has just begun
	idleTime = 15 * time.Second
)

// share is what programs take to run guests on a host, in percent of one core.
func share(ctx context.Context, hosts ...*lab.Host) (percent float64, err error) {
	used := func() (all float64) {
		for _, program := range programs {
			for _, h := range hosts {
				ms, e := processorTime(ctx, h, program)
				all, err = all+ms, errors.Join(err, e)
			}
		}
		return all
	}
	from, before := time.Now(), used()
	err = errors.Join(err, wait.Sleep(ctx, idleTime))
	return 100 * (used() - before) / float64(time.Since(from).Milliseconds()), err
}

// processorTime is what the processes of a program on a host have had since they were started, in ms (schedstat in proc(5)).
func processorTime(ctx context.Context, h *lab.Host, program string) (ms float64, err error) {
	text, err := h.Exec(ctx, "sh", "-c", "for p in $(pgrep "+program+"); do cat /proc/$p/task/*/schedstat; done")
	if err != nil {
		return 0, fmt.Errorf("%s: processor time of %s: %w", h.Name, program, err)
	}
	for line := range strings.Lines(text) {
		var ns float64
		if _, err := fmt.Sscan(line, &ns); err != nil {
			return 0, fmt.Errorf("%s: processor time of %s: %w", h.Name, program, err)
		}
		ms += ns / 1e6
	}
	return ms, nil
}

// processCPU returns the CPU time of a host's process in milliseconds. It starts no process, which would disturb the
// measurement.
func processCPU(hostPID int, pidFile string) (total float64, err error) {
	root := fmt.Sprintf("/proc/%d/root", hostPID)
	pid, err := firstNumber(root + pidFile)
	if err != nil {
		return 0, err
	}
	threads, err := filepath.Glob(fmt.Sprintf("%s/proc/%d/task/*/schedstat", root, pid))
	for _, thread := range threads {
		ns, _ := firstNumber(thread) // The thread may have exited.
		total += ms(time.Duration(ns))
	}
	return total, err
}

func firstNumber(path string) (n int64, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(string(text), &n)
	return n, err
}
