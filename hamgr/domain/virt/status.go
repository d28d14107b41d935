package virt

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"slices"

	"golang.org/x/sys/unix"
)

// libvirt rewrites a status file for each active domain whenever its state changes. Reading that file is cheap enough
// to do at every checkpoint, which a call into libvirt is not.

// runDir has libvirt's status and PID files for the domains of qemu:///system.
const runDir = "/run/libvirt/qemu"

func statusFile(name string) string { return filepath.Join(runDir, name+".xml") }

// Some of the results of PauseReason.
const (
	// PausedByUser means that somebody has suspended the guest.
	PausedByUser = "user"
	// PausedByDiskError means that an image had no space to grow. QEMU pauses the guest before it sees the error, and
	// retries the write when the guest is resumed. With error_policy "stop", it does so for every disk error.
	PausedByDiskError = "ioerror"
	// PausedBySleep means that the guest has suspended itself to RAM (ACPI S3).
	PausedBySleep = "pmsuspended"
	// PausedByPanic means that the guest's kernel has panicked. Either on_crash is "preserve", or libvirt is about to
	// carry out the on_crash action.
	PausedByPanic = "crashed"
)

// lastingPauses are the reasons for which a guest stays paused until somebody resumes it. The pause for a checkpoint
// is not among them, because libvirt knows no reason for it.
var lastingPauses = []string{
	PausedByUser, PausedByDiskError, "migration", "save", "dump", "snapshot", "watchdog", "panicked",
}

// PauseReason returns why a guest on this host is paused until somebody resumes it. It returns "" if the guest is not
// paused in that way, or if the status file cannot be read.
func PauseReason(name string) string { return parsePauseReason(statusHead(name)) }

// JustBooted reports whether a guest on this host was booted, as opposed to migrated or restored, and has not been
// paused since. It does not wait for libvirt.
func JustBooted(name string) bool {
	return bytes.Contains(statusHead(name), []byte("<domstatus state='running' reason='booted'"))
}

// statusHead returns the start of a guest's status file, or nil if it cannot be read. It runs while the guest is
// paused, and package os would need three times as many system calls.
func statusHead(name string) []byte {
	for {
		head, err := readHead(statusFile(name))
		if !errors.Is(err, unix.EINTR) {
			return head
		}
	}
}

func readHead(path string) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	head := make([]byte, 1<<10) // The state is in the first element.
	n, err := unix.Read(fd, head)
	if err != nil {
		return nil, err
	}
	return head[:n], nil
}

var pausedPattern = regexp.MustCompile(`<domstatus state='(paused|pmsuspended|crashed)' reason='([a-z-]+)'`)

func parsePauseReason(status []byte) string {
	match := pausedPattern.FindSubmatch(status)
	if match == nil {
		return ""
	}
	switch state, reason := string(match[1]), string(match[2]); {
	case state != "paused":
		return state
	case slices.Contains(lastingPauses, reason):
		return reason
	}
	return ""
}

// IsPaused reports whether the guest has a PauseReason and QEMU confirms that it is not running. The confirmation is
// needed because libvirt may still consider a standby paused after it has become the running guest.
func (h *Host) IsPaused(ctx context.Context, name string) (bool, error) {
	if PauseReason(name) == "" {
		return false, nil
	}
	state, err := h.RunState(ctx, name)
	return err == nil && state != "running", err
}
