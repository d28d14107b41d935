// Package hooks finds and runs the programs that libvirt calls when a QEMU starts or stops. It has no goroutines.
//
// A replica has its guest's name, so only the mark in its XML tells a hook that it is not the guest. libvirt calls no
// hook when a replica takes over.
package hooks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/internal/safetext"
)

// Dir is libvirt's directory for hooks. Tests replace it.
var Dir = "/etc/libvirt/hooks"

// Hook is one program. A path that cannot be examined is a Hook with an error, because libvirt may still run it.
type Hook struct {
	Path    string
	Content []byte
	Err     error
}

// List returns this host's hooks for QEMU, in the order in which libvirt calls them.
func List() (list []Hook) {
	paths, more := []string{filepath.Join(Dir, "qemu")}, filepath.Join(Dir, "qemu.d")
	entries, err := os.ReadDir(more)
	if err != nil && !isAbsent(err) {
		list = append(list, Hook{Path: more, Err: err})
	}
	for _, entry := range entries {
		paths = append(paths, filepath.Join(more, entry.Name()))
	}

	for _, path := range paths {
		info, err := os.Stat(path)
		if isAbsent(err) || err == nil && (!info.Mode().IsRegular() || info.Mode()&0o111 == 0) {
			continue
		}
		content, err := os.ReadFile(path)
		list = append(list, Hook{path, content, err})
	}
	return list
}

func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// markTest matches state="waiting" in the forms that it has in shell scripts, XPath and Python.
var markTest = regexp.MustCompile(`state\W{0,6}=\W{0,3}["'.]waiting`)

// startedTest matches the operation "started" as a string, a pattern or an operand, but not as a word in a message.
var startedTest = regexp.MustCompile(`["'\x00]started["'\x00/:]|\bstarted(\s*[)|]|[/:]begin)|=\s*started\b`)

// LooksForMark reports whether a script or a binary contains a test for the mark of a replica, outside of comment lines.
func (h Hook) LooksForMark() bool { return h.contains(markTest) }

// contains reports whether a line that is not a comment matches.
func (h Hook) contains(test *regexp.Regexp) bool {
	for line := range bytes.Lines(h.Content) {
		isComment := bytes.HasPrefix(bytes.TrimSpace(line), []byte("#"))
		if !isComment && test.Match(line) {
			return true
		}
	}
	return false
}

// Split divides this host's hooks into those that look for the mark and handle "started", and the others. Those would
// mistake a replica for its guest, or skip the replica and never learn of its takeover.
func Split() (aware, unaware []Hook) {
	for _, h := range List() {
		if h.LooksForMark() && h.contains(startedTest) {
			aware = append(aware, h)
		} else {
			unaware = append(unaware, h)
		}
	}
	return aware, unaware
}

// outputWait is how long Started reads the output of processes that a hook has left running.
const outputWait = time.Second

// Started calls the hook as libvirt does once a guest is running. The deadline of ctx kills the hook.
func (h Hook) Started(ctx context.Context, guest, xml string) error {
	var stderr strings.Builder
	cmd := h.command(ctx, guest, "started", "begin", "-")
	cmd.Env, cmd.Dir = []string{"LC_ALL=C", "PATH=" + os.Getenv("PATH")}, "/"
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = strings.NewReader(xml), &stderr, outputWait
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		said := safetext.Line(strings.TrimSpace(stderr.String()), safetext.MaxForeign)
		return fmt.Errorf("run the hook %s: %w%s", h.Path, err, strings.TrimSuffix(": "+said, ": "))
	}
	return nil
}

// command returns the command that runs the hook. If this process is a service of systemd, the hook gets its own unit.
// It would otherwise have a read-only /etc and private mounts, and its background processes would stop with hamgr.
func (h Hook) command(ctx context.Context, args ...string) *exec.Cmd {
	if os.Getenv("SYSTEMD_EXEC_PID") != strconv.Itoa(os.Getpid()) {
		return exec.CommandContext(ctx, h.Path, args...)
	}
	run := []string{
		"--quiet", "--pipe", "--wait", "--collect", "--description=libvirt hook called by hamgr", "--setenv=LC_ALL=C",
		"--property=KillMode=process", "--property=KillSignal=SIGKILL",
	}
	if deadline, ok := ctx.Deadline(); ok { // The end of ctx kills only systemd-run.
		run = append(run, fmt.Sprintf("--property=RuntimeMaxSec=%dms", max(time.Until(deadline).Milliseconds(), 1)))
	}
	run = append(run, "--", h.Path)
	for _, arg := range args {
		run = append(run, strings.ReplaceAll(arg, "$", "$$")) // systemd expands variables in arguments.
	}
	return exec.CommandContext(ctx, "systemd-run", run...)
}
