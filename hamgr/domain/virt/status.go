package virt

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/internal/sysfile"
)

// What PauseReason says, among others.
const (
	PausedByUser = "user" // somebody has suspended the guest
	// ByDisk: an image has no room to grow. QEMU has stopped the guest before it could notice, and tries again when the
	// guest is to run on. With libvirt's error_policy "stop" it does so for every error of a disk.
	PausedByDiskError = "ioerror"
	// Asleep: the guest has suspended itself to memory (S3).
	PausedBySleep = "pmsuspended"
	// ByPanic: the guest's kernel has panicked, and its on_crash is "preserve"; or libvirt is about to do what that says.
	PausedByPanic = "crashed"
)

// lasting are the reasons for which a guest stands still until somebody lets it run. It stands still for
// a checkpoint, too, for which libvirt knows no reason.
var lasting = []string{PausedByUser, PausedByDiskError, "migration", "save", "dump", "snapshot", "watchdog", "panicked"}

// PauseReason says why a guest of this host stands still, if it does until somebody lets it run; empty: it
// does not, or that is not known. It reads what libvirt writes down at each change, for itself: libvirt
// cannot be asked at each checkpoint.
func PauseReason(name string) (why string) {
	f, err := os.Open(filepath.Join(pidDir, name+".xml"))
	if err != nil {
		return ""
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, statusHead))
	return pausedIn(head)
}

// IsPaused is PauseReason with a question to QEMU, if there is a reason. libvirt may not have heard
// yet that a standby, which it takes for suspended, has become a guest that runs.
func (h *Host) IsPaused(ctx context.Context, name string) (bool, error) {
	if PauseReason(name) == "" {
		return false, nil
	}
	is, err := h.RunState(ctx, name)
	return err == nil && is != "running", err
}

// RunState is QEMU's own word on its guest (qapi RunState). libvirt hears what has happened in the order in which it did: once
// this has answered, PauseReason knows all that QEMU knew.
func (h *Host) RunState(ctx context.Context, name string) (string, error) {
	var is struct{ Status string }
	err := h.Monitor(name).Execute(ctx, "query-status", nil, &is)
	return is.Status, err
}

// statusHead is enough of the file: its first element has the state.
const statusHead = 1 << 10

var pausedState = regexp.MustCompile(`<domstatus state='(paused|pmsuspended|crashed)' reason='([a-z-]+)'`)

func pausedIn(head []byte) string {
	found := pausedState.FindSubmatch(head)
	switch {
	case found == nil:
	case string(found[1]) != "paused":
		return string(found[1])
	case slices.Contains(lasting, string(found[2])):
		return string(found[2])
	}
	return ""
}

// DisabledLinks are the taps of a guest whose link its user has switched off (virsh domif-setlink).
func DisabledLinks(guest string) map[string]bool {
	text, err := os.ReadFile(filepath.Join(pidDir, guest+".xml"))
	if err != nil {
		return nil
	}
	return linksOff(text)
}

func linksOff(status []byte) map[string]bool {
	var s struct {
		Interfaces []struct {
			Target struct {
				Dev string `xml:"dev,attr"`
			} `xml:"target"`
			Link struct {
				State string `xml:"state,attr"`
			} `xml:"link"`
		} `xml:"domain>devices>interface"`
	}
	off := map[string]bool{}
	if xml.Unmarshal(status, &s) == nil {
		for _, i := range s.Interfaces {
			off[i.Target.Dev] = i.Link.State == "down"
		}
	}
	return off
}

// pidDir is where libvirt's QEMU driver keeps the PIDs of the system's domains.
const pidDir = "/run/libvirt/qemu"

// inPIDFile: libvirt writes a domain's name as in XML there (virPidFileBuildPath), and as it is everywhere else.
var inPIDFile = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", `"`, "&quot;", "'", "&apos;")

// QEMUPID is the PID of a domain's QEMU; 0: none is known.
func QEMUPID(name string) int { return int(sysfile.Number(pidDir, inPIDFile.Replace(name)+".pid")) }

// ProcessAlive says that a process runs: one that has ended and was not waited for does not.
func ProcessAlive(pid int) bool {
	b, err := os.ReadFile(ProcPath(pid, "stat"))
	if err != nil {
		return false
	}
	_, after, ok := bytes.Cut(b[max(0, bytes.LastIndexByte(b, ')')):], []byte(" "))
	return ok && len(after) > 0 && after[0] != 'Z' && after[0] != 'X'
}

func ProcPath(pid int, file string) string { return filepath.Join("/proc", strconv.Itoa(pid), file) }

// CleanupPending reports whether libvirt has yet to clean up after a guest's QEMU. Until then it tells nobody that the guest is off.
func CleanupPending(name string, pid int) bool { return QEMUPID(name) == pid }
