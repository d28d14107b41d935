package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

// A run is starved if something outside the test takes CPU time that the lab needs. Its timings then say nothing about
// hamgr, whether they are good or bad. The lab's own load counts only if a guest was silent for too long while its vCPU
// had no core. A starved run never passes, so hamgr gains nothing by wasting CPU time in each repeat.

const (
	cpuPeriod    = 5 * time.Second
	busyShare    = 0.9     // of the machine's time; below that, nothing had to wait for long
	starvedShare = 1.0 / 3 // of the machine's time
	starvedVCPU  = 2 * time.Second

	ticksPerSecond = 100      // the unit of the times in /proc/PID/stat
	kernelThread   = 0x200000 // PF_KTHREAD
)

func (v *verdict) starved() bool {
	unexplained := func(f *fate) bool { return f.Count > f.silences || f.silences > 0 && f.waited < starvedVCPU }
	return v.CPUTaken >= starvedShare || v.any(func(f *fate) bool { return f.silences > 0 }) && !v.any(unexplained)
}

// provedSafe reports whether discarding the run cannot hide a violation of safety. Every such check must have been made
// and passed. A run that ends before its first fault has only those of judgePreparation.
func (v *verdict) provedSafe() bool {
	omitsCheck := func(reason string) bool {
		return !slices.Contains(acceptedGaps, reason) && !strings.HasPrefix(reason, faultGap)
	}
	incomplete := v.Error != "" || v.any(func(f *fate) bool { return f.Unserved != "" })
	if incomplete && !v.injected.IsZero() {
		return false
	}
	return !v.any(func(f *fate) bool { return f.Count > f.harmless || slices.ContainsFunc(f.Unjudged, omitsCheck) })
}

// cpuTimes are the machine's totals since its boot, in seconds.
type cpuTimes struct {
	total, idle float64
	others      float64 // the hypervisor, and the processes outside the test
}

// takenSince returns the share of the machine's time that others have had, or zero if there was time to spare.
func (t cpuTimes) takenSince(before cpuTimes) float64 {
	total := t.total - before.total
	if total <= 0 || t.idle-before.idle > (1-busyShare)*total {
		return 0
	}
	return min((t.others-before.others)/total, 1) // A process that exits during a sample can be counted late.
}

// readCPU reads the totals from a proc file system. The test consists of the process self and its descendants. Kernel
// threads count as part of it, because they do the lab's I/O.
func readCPU(proc string, self int) (t cpuTimes, err error) {
	fs, err := procfs.NewFS(proc)
	if err != nil {
		return t, err
	}
	machine, statErr := fs.Stat()
	processes, err := fs.AllProcs()
	c := machine.CPUTotal
	t.idle, t.others = c.Idle+c.Iowait, c.Steal
	t.total = t.idle + c.Steal + c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ

	children := map[int][]procfs.ProcStat{}
	for _, p := range processes {
		if s, err := p.Stat(); err == nil && s.PID != self && s.Flags&kernelThread == 0 { // It may have exited.
			children[s.PPID] = append(children[s.PPID], s)
		}
	}
	for others := children[0]; len(others) > 0; {
		s := others[0]
		others = append(others[1:], children[s.PID]...)
		t.others += float64(int(s.UTime+s.STime)+s.CUTime+s.CSTime) / ticksPerSecond // with the children that have exited
	}
	return t, errors.Join(statErr, err)
}

// watchCPU calls read periodically. stop returns the largest share that others have taken in one period, and the last
// error of read.
func watchCPU(ctx context.Context, read func() (cpuTimes, error)) (stop func() (float64, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var samples []cpuTimes
	var failure error
	var sampler sync.WaitGroup
	sample := func() {
		if t, err := read(); err != nil {
			failure = err
		} else {
			samples = append(samples, t)
		}
	}
	sample()
	sampler.Go(func() {
		for sleep(ctx, cpuPeriod) == nil {
			sample()
		}
	})
	return func() (taken float64, err error) {
		cancel()
		sampler.Wait()
		if len(samples) > 1 { // Extend the last period, because a short one would mistake any command for starvation.
			samples = samples[:len(samples)-1]
		}
		sample()
		for i := 1; i < len(samples); i++ {
			taken = max(taken, samples[i].takenSince(samples[i-1]))
		}
		return taken, failure
	}
}
