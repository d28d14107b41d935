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

const (
	idleRest = 5 * time.Second // for a cluster that has just begun
	idleTime = 15 * time.Second
)

// cpuShares contains CPU times in percent of one core.
type cpuShares struct {
	total             float64
	byHost, byProgram map[string]float64
}

// cpuDuring measures programs on some hosts.
func (p *guestLab) cpuDuring(ctx context.Context, d time.Duration, hosts []string, programs ...string) (s cpuShares, err error) {
	used := func() map[[2]string]float64 {
		times := map[[2]string]float64{}
		for _, program := range programs {
			for _, host := range hosts {
				t, e := processorTime(ctx, p.Host(host), program)
				times[[2]string{host, program}], err = t, errors.Join(err, e)
			}
		}
		return times
	}
	from, before := time.Now(), used()
	err = errors.Join(err, wait.Sleep(ctx, d))
	took := ms(time.Since(from))
	s = cpuShares{byHost: map[string]float64{}, byProgram: map[string]float64{}}
	for of, after := range used() {
		percent := 100 * (after - before[of]) / took
		s.total += percent
		s.byHost[of[0]] += percent
		s.byProgram[of[1]] += percent
	}
	return s, err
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
