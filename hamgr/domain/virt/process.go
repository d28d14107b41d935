package virt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/internal/sysfile"
	"github.com/hamgr/hamgr/internal/wait"
)

var xmlEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;", "'", "&apos;")

// pidFileName returns the name of a domain's PID file in runDir. libvirt XML-escapes the domain's name for this file
// (virPidFileBuildPath), but for no other.
func pidFileName(name string) string { return xmlEscaper.Replace(name) + ".pid" }

// QEMUPID returns the PID of a domain's QEMU, or 0 if there is none.
func QEMUPID(name string) int { return int(sysfile.Number(runDir, pidFileName(name))) }

// CleanupPending reports whether libvirt has yet to clean up after the QEMU with the given PID. Until it has, libvirt
// does not report the guest as stopped.
func CleanupPending(name string, pid int) bool { return QEMUPID(name) == pid }

// ProcessAlive reports whether a process exists and is not a zombie.
func ProcessAlive(pid int) bool {
	stat, err := os.ReadFile(ProcPath(pid, "stat"))
	if err != nil {
		return false
	}
	// The state follows the command name, which is in parentheses and may contain any character.
	_, state, ok := bytes.Cut(stat[max(0, bytes.LastIndexByte(stat, ')')):], []byte(" "))
	return ok && len(state) > 0 && state[0] != 'Z' && state[0] != 'X'
}

// ProcPath returns the path of a file in the process's directory in /proc.
func ProcPath(pid int, file string) string { return filepath.Join("/proc", strconv.Itoa(pid), file) }

// Run identifies one lifetime of a guest's QEMU. The zero value means that the guest is off.
type Run struct {
	ID       string
	Started  time.Time
	Migrated bool // libvirt migrated the guest to this host, with its disks as they were on the source host
	Reverted bool // a revert to a snapshot is the last thing that changed the guest's state
}

// RunOf returns the current Run of a domain.
func RunOf(d *libvirt.Domain, name string) (Run, error) {
	state, err := stateOf(d)
	pidFile, statErr := os.Stat(filepath.Join(runDir, pidFileName(name)))
	if err != nil || state.stopped() || statErr != nil {
		return Run{}, err
	}
	started := pidFile.ModTime()
	id := fmt.Sprint(QEMUPID(name), " ", started.UnixNano())
	return Run{ID: id, Started: started, Migrated: state.migrated(), Reverted: state.reasonName() == "from snapshot"}, nil
}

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
	status, _ := os.ReadFile(dir + "/status")
	return strings.Join(peakMemory.FindAllString(string(status), -1), " ")
}
