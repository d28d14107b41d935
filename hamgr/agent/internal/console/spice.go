package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// Whenever QEMU pauses a guest, its SPICE server waits up to 30 s for the viewer to accept all updates. QEMU holds its
// main lock meanwhile, so it appears to hang, and its monitor cannot disconnect the viewer. The server's thread sleeps
// only while it waits for a viewer (red_channel_wait_all_sent in spice); otherwise it blocks in poll.
const (
	spiceThread = "SPICE Worker"
	// A viewer is stalled after stalledChecks checks, which is far sooner than QEMU counts as hung.
	spiceInterval, stalledChecks = 100 * time.Millisecond, 10
)

// WatchSPICE disconnects the SPICE viewers of a QEMU whenever they block it, until ctx ends.
func WatchSPICE(ctx context.Context, log *slog.Logger, pid int, displays []libvirtxml.DomainGraphic) {
	threads := procEntries(pid, "task", func(path string) bool { return virt.ReadSysFile(path, "comm") == spiceThread })
	waited := make([]int, len(threads))
	for len(threads) > 0 && wait.Sleep(ctx, spiceInterval) == nil {
		for i, id := range threads {
			waited[i] = countWait(waited[i], virt.ReadSysFile(fmt.Sprintf("/proc/%d/task/%d/syscall", pid, id)))
		}
		if slices.Max(waited) >= stalledChecks {
			clear(waited)
			n, err := disconnectViewers(pid, displays)
			log.Warn("disconnecting a SPICE viewer that blocks the guest", "connections", n, "err", err)
		}
	}
}

// countWait adds one check to a thread's wait. On a busy host, a thread is often runnable between two sleeps.
func countWait(checks int, syscall string) int {
	call, _, _ := strings.Cut(syscall, " ")
	if call == strconv.Itoa(unix.SYS_CLOCK_NANOSLEEP) || call == "running" && checks > 0 {
		return checks + 1
	}
	return 0
}

// disconnectViewers shuts down QEMU's end of its display connections, and returns their number.
func disconnectViewers(pid int, displays []libvirtxml.DomainGraphic) (n int, err error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return 0, fmt.Errorf("open QEMU's process %d: %w", pid, err)
	}
	defer unix.Close(process)
	for _, theirs := range procEntries(pid, "fd", isSocket) {
		fd, failed := unix.PidfdGetfd(process, theirs, 0)
		if isViewer(fd, displays, pid, os.Getpid()) { // fd is -1 after a failure.
			n, failed = n+1, unix.Shutdown(fd, unix.SHUT_RDWR)
		}
		unix.Close(fd)
		err = errors.Join(err, failed)
	}
	return n, err
}

// isViewer reports whether a socket of QEMU is connected to a SPICE display. libvirt attaches a local viewer through a
// socket pair. QEMU's other pairs are created by the processes in others, namely itself and hamgr.
func isViewer(fd int, displays []libvirtxml.DomainGraphic, others ...int) bool {
	local, err := unix.Getsockname(fd)
	peer, peerErr := unix.Getpeername(fd)
	kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil || peerErr != nil || kind != unix.SOCK_STREAM {
		return false
	}
	if isUnnamed(local) && isUnnamed(peer) {
		creator, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		return err == nil && !slices.Contains(others, int(creator.Pid))
	}
	return slices.ContainsFunc(displays, func(g libvirtxml.DomainGraphic) bool { return listensOn(g.Spice, local) })
}

func listensOn(g *libvirtxml.DomainGraphicSpice, address unix.Sockaddr) bool {
	if g == nil {
		return false
	}
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		return a.Port == g.Port || a.Port == g.TLSPort
	case *unix.SockaddrInet6:
		return a.Port == g.Port || a.Port == g.TLSPort
	case *unix.SockaddrUnix:
		return slices.ContainsFunc(g.Listeners, func(l libvirtxml.DomainGraphicListener) bool {
			return l.Socket != nil && l.Socket.Socket == a.Name
		})
	}
	return false
}

func isUnnamed(address unix.Sockaddr) bool {
	a, ok := address.(*unix.SockaddrUnix)
	return ok && strings.TrimPrefix(a.Name, "@") == ""
}

func isSocket(path string) bool {
	target, _ := os.Readlink(path)
	return strings.HasPrefix(target, "socket:")
}

// procEntries returns the numbers of a process's threads or descriptors whose paths match.
func procEntries(pid int, dir string, match func(path string) bool) (list []int) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/%s/*", pid, dir))
	for _, path := range paths {
		if n, err := strconv.Atoi(filepath.Base(path)); err == nil && match(path) {
			list = append(list, n)
		}
	}
	return list
}
