package virt

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/wait"
)

// Some steps take longer with the guest's size: QEMU allocates huge pages or loads saved memory when it starts, and the
// kernel frees the memory when it exits. Such a step is limited by its lack of progress instead of its duration.

const progressInterval = time.Second

var errNoProgress = errors.New("it has stopped making progress")

// untilStalled returns a context that ends once progress has returned the same value for the given time.
func untilStalled(ctx context.Context, limit time.Duration, progress func() string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stalled := time.AfterFunc(limit, func() { cancel(errors.Join(errNoProgress, context.DeadlineExceeded)) })
	go func() {
		defer stalled.Stop()
		for last := ""; wait.Sleep(ctx, progressInterval) == nil; {
			if now := progress(); now != last {
				last = now
				stalled.Reset(limit)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// WhileProgressing returns a context that ends once a domain's QEMU has neither allocated more memory nor worked on its
// exit for the given time. The caller must call the returned function.
func WhileProgressing(ctx context.Context, name string, limit time.Duration) (context.Context, func()) {
	return untilStalled(ctx, limit, qemuProgress(name))
}

func qemuProgress(name string) func() string {
	return func() string { return memoryProgress(ProcPath(QEMUPID(name), "")) }
}

// peakMemory matches the lines of /proc/PID/status that grow while a process allocates memory.
var peakMemory = regexp.MustCompile(`(?m)^(VmHWM|HugetlbPages):.*$`)

// memoryProgress returns a value that changes while the process in a directory of /proc allocates memory or exits. CPU
// time counts only during the exit, because a hung QEMU may spin.
func memoryProgress(dir string) string {
	const flags, systemTime, exiting = 6, 12, 0x4 // two fields after the command's name, and PF_EXITING
	stat, _ := os.ReadFile(dir + "/stat")         // A process that is gone makes no progress.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= systemTime {
		return ""
	}
	if set, _ := strconv.ParseUint(fields[flags], 10, 64); set&exiting != 0 {
		return fields[systemTime]
	}
	status, _ := os.ReadFile(dir + "/status") // The process may have gone meanwhile.
	return strings.Join(peakMemory.FindAllString(string(status), -1), " ")
}

// workPatience is how long WhileWorking waits without a sign of progress. The work on a guest that is off gives none.
const workPatience = time.Hour

// WhileWorking runs f, for which QEMU or libvirt read or write a guest's memory or disks, and waits for as long as its QEMU
// does I/O. Other calls do not queue behind f. It runs at most once, and continues after a timeout. Errors: ErrNoDomain.
func (h *Host) WhileWorking(ctx context.Context, name, op string, f func(*libvirt.Domain) error) error {
	op += " " + name
	progress := func() string { return strconv.FormatUint(Transferred(QEMUPID(name)), 10) }
	return patientCall(ctx, op, workPatience, progress, func() error { return h.pool.useDomain(name, neverRetry, describing(op, f)) })
}

// storageBytes matches the lines of /proc/PID/io that count what a process has read from storage, and written to it.
var storageBytes = regexp.MustCompile(`(?m)^(?:read|write)_bytes: (\d+)$`)

// Transferred returns how many bytes a process has read from storage and written to it, or 0 if that is unknown.
func Transferred(pid int) (total uint64) {
	counters, _ := os.ReadFile(ProcPath(pid, "io"))
	for _, match := range storageBytes.FindAllSubmatch(counters, -1) {
		count, _ := strconv.ParseUint(string(match[1]), 10, 64)
		total += count
	}
	return total
}
