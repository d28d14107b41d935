package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

// Pause stops all of the host's processes, as in a host that hangs. The kernel that a
// container shares with this machine still answers ping and TCP for it, a UML host's own
// does not. Signals do it, not a cgroup: what they stopped dies with the lab like anything
// else, and nothing stays behind.
func (h *Host) Pause() error {
	if err := h.want(StateRunning); err != nil {
		return err
	}
	if err := h.stop(); err != nil {
		return fmt.Errorf("pause %s: %w", h.Name, err)
	}
	// A process stops only when it is scheduled again.
	if !wait.Within(context.Background(), time.Minute, time.Millisecond, func() bool { return h.State() != StateRunning }) {
		return fmt.Errorf("pause %s: its init process has not stopped within a minute", h.Name)
	}
	h.say("paused")
	return nil
}

// stop stops all processes, of which some may be stopped.
func (h *Host) stop() error {
	stopped, running := map[int]bool{}, h.State() == StateRunning
	for range 100 {
		pids, err := h.processes()
		if err != nil {
			return err
		}
		if running && len(stopped) == 0 {
			h.mu.Lock()
			h.stopped = time.Now()
			h.mu.Unlock()
		}
		again := false
		for _, pid := range pids {
			if !stopped[pid] {
				again, stopped[pid] = true, true
				if err := tell(pid, unix.SIGSTOP); err != nil {
					return err
				}
			}
		}
		if !again { // a process that is to stop makes no new one
			return nil
		}
	}
	return errors.New("it makes processes faster than they can be stopped")
}

// Resume lets a paused host go on.
func (h *Host) Resume() error {
	if err := h.want(StatePaused); err != nil {
		return err
	}
	pids, err := h.processes()
	if err != nil {
		return err
	}
	for _, pid := range pids {
		if err := tell(pid, unix.SIGCONT); err != nil {
			return fmt.Errorf("resume %s: %w", h.Name, err)
		}
	}
	h.say("goes on")
	return nil
}

func tell(pid int, s syscall.Signal) error {
	if err := unix.Kill(pid, s); !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}

// processes are those in the host's PID namespace, its init first. Those that run inside
// a UML host's kernel are not among them: they get no further without it, and it does not
// expect them to stop.
func (h *Host) processes() ([]int, error) {
	init := h.Pid()
	host, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", init))
	if err != nil {
		return nil, fmt.Errorf("processes of %s: %w", h.Name, err)
	}
	namespaces, err := filepath.Glob("/proc/[0-9]*/ns/pid")
	if err != nil {
		return nil, err
	}
	pids := []int{init}
	for _, path := range namespaces {
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(path))))
		if ns, err := os.Readlink(path); err == nil && ns == host && pid != init && (h.spec.Kind != UML || !inKernel(pid)) {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// inKernel says whether a process is one of those in which user-mode-linux runs its own.
func inKernel(pid int) bool {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return err == nil && string(name) == "uml-userspace\n"
}
