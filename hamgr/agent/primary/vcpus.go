package primary

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// loadWindow is the shortest time over which the load of the vCPUs is measured. The kernel updates the CPU time of a
// running thread only every few milliseconds.
const loadWindow = 100 * time.Millisecond

// vcpus observes the threads in which QEMU runs the guest's vCPUs, through their files in /proc.
type vcpus struct {
	stat      []*os.File // has the state of each thread
	schedstat []*os.File // has the CPU time of each thread

	windowStart time.Time     // zero before the first measurement
	paused      time.Duration // how long checkpoints have paused the guest in this window
	busyAtStart time.Duration // the result of busyTime at windowStart
	lastIdle    float64       // the idle share in the previous window
}

// findVCPUs recognizes the threads by their names, such as "CPU 0/KVM".
func findVCPUs(qemuPID int) (v vcpus) {
	names, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", qemuPID))
	for _, name := range names {
		if comm, err := os.ReadFile(name); err != nil || !strings.HasPrefix(string(comm), "CPU ") {
			continue
		}
		// The files cannot be opened if QEMU is exiting, and only kernels without KVM can lack schedstat.
		if f, err := os.Open(filepath.Join(filepath.Dir(name), "stat")); err == nil {
			v.stat = append(v.stat, f)
		}
		if f, err := os.Open(filepath.Join(filepath.Dir(name), "schedstat")); err == nil {
			v.schedstat = append(v.schedstat, f)
		}
	}
	return v
}

// idle reports whether all vCPUs are idle at the moment. It returns false if the threads are unknown.
func (v *vcpus) idle() bool {
	for _, f := range v.stat {
		var line [128]byte
		n, _ := f.ReadAt(line[:], 0)
		// The state follows the thread's name, which is in parentheses.
		if _, state, _ := bytes.Cut(line[:n], []byte(") ")); !bytes.HasPrefix(state, []byte("S")) {
			return false
		}
	}
	return len(v.stat) > 0
}

// idleShare returns the share of the vCPUs' time that the guest has recently left unused, not counting checkpoints. It
// is called after each checkpoint, with the length of its pause. It returns 0 while the load is unknown.
func (v *vcpus) idleShare(now time.Time, paused time.Duration) float64 {
	v.paused += paused
	ran := now.Sub(v.windowStart) - v.paused
	if ran < loadWindow || len(v.schedstat) == 0 {
		return v.lastIdle
	}
	busy := v.busyTime()
	if !v.windowStart.IsZero() {
		load := float64(busy-v.busyAtStart) / float64(ran) / float64(len(v.schedstat))
		v.lastIdle = 1 - min(max(load, 0), 1)
	}
	v.windowStart, v.paused, v.busyAtStart = now, 0, busy
	return v.lastIdle
}

// busyTime returns how long the threads have been running or waiting for a CPU, in total. Waiting counts, so that a
// guest on an overloaded host is not mistaken for an idle one.
func (v *vcpus) busyTime() (total time.Duration) {
	for _, f := range v.schedstat {
		var line [128]byte
		n, _ := f.ReadAt(line[:], 0)
		fields := strings.Fields(string(line[:n]))
		for _, field := range fields[:min(len(fields), 2)] {
			nanoseconds, _ := strconv.ParseInt(field, 10, 64)
			total += time.Duration(nanoseconds)
		}
	}
	return total
}

func (v *vcpus) close() {
	for _, f := range append(v.stat, v.schedstat...) {
		f.Close()
	}
}
