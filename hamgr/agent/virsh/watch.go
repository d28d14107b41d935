// Package virsh keeps checkpoints away from the virsh commands that run on this host.
//
// libvirt mistakes the pause of a checkpoint for a suspend. A call that arrives during one gets a wrong state, fails, or,
// in the case of a suspend, succeeds without effect. virsh needs longer to start than a checkpoint pauses a guest, so it is
// enough to begin no checkpoint while it runs. The kernel only reports each start, so virsh never waits for hamgr.
//
//	watch.go    Watch notices the commands; one goroutine reads the kernel's events, and one examines each process
//	command.go  which guests a command names
//	guard.go    Guard delays one guest's checkpoints, within a budget
package virsh

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// markInterval is how soon a virsh that was installed or upgraded is watched.
	markInterval = 5 * time.Second
	// maxExamined limits the processes that are examined at once. Further ones are ignored.
	maxExamined = 64
	// maxArguments limits the words of a command line that are examined.
	maxArguments = 64
	// pollInterval is how often a process is checked for its start and its end.
	pollInterval = time.Millisecond
	// loopInterval is how soon after its last command a script must start the next one to count as a loop.
	loopInterval = 500 * time.Millisecond
)

// Watch knows the virsh commands that have just started. The zero value knows none until Run is called.
type Watch struct {
	recent atomic.Pointer[[]command] // never modified, so that checkpoints take no lock

	mu      sync.Mutex        // serializes add
	scripts map[int]time.Time // when each parent process last started a command
}

// Programs returns the paths at which scripts can find virsh.
func Programs() []string {
	dirs := append(filepath.SplitList(os.Getenv("PATH")), "/usr/bin")
	for i, dir := range dirs {
		dirs[i] = filepath.Join(dir, "virsh")
	}
	return dirs
}

// Run notices each start of the programs, which need not exist yet, until ctx ends.
func (w *Watch) Run(ctx context.Context, programs []string) error {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC)
	if err != nil {
		return fmt.Errorf("start fanotify: %w", err)
	}
	events := os.NewFile(uintptr(fd), "fanotify")
	defer events.Close()

	w.follow(ctx, events, func() {
		for _, path := range programs { // A mark belongs to the file, which an upgrade replaces.
			_ = unix.FanotifyMark(fd, unix.FAN_MARK_ADD, unix.FAN_OPEN_EXEC, unix.AT_FDCWD, path)
		}
	})
	return nil
}

// eventSource is the part of os.File that follow uses.
type eventSource interface {
	io.Reader
	SetReadDeadline(t time.Time) error
}

// follow examines the processes that events reports until ctx ends. It calls mark at first, and at each markInterval.
func (w *Watch) follow(ctx context.Context, events eventSource, mark func()) {
	var examining errgroup.Group
	examining.SetLimit(maxExamined)
	defer func() { _ = examining.Wait() }()

	for buffer := make([]byte, maxExamined*unix.FAN_EVENT_METADATA_LEN); ctx.Err() == nil; {
		mark()
		_ = events.SetReadDeadline(time.Now().Add(wait.UntilTick(markInterval)))
		stop := context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Now()) })
		for n, err := events.Read(buffer); err == nil; n, err = events.Read(buffer) {
			began := time.Now()
			for pid, program := range decode(buffer[:n]) {
				examining.TryGo(func() error {
					w.examine(ctx, pid, program, began)
					return nil
				})
			}
		}
		stop()
		_ = wait.Sleep(ctx, pollInterval) // A read also fails while this process has no free descriptor.
	}
}

// decode returns the processes that some events report, each with the file that it is about to run.
func decode(events []byte) map[int]os.FileInfo {
	started := map[int]os.FileInfo{}
	for event := range slices.Chunk(events, unix.FAN_EVENT_METADATA_LEN) {
		var e unix.FanotifyEventMetadata
		if _, err := binary.Decode(event, binary.NativeEndian, &e); err != nil {
			continue
		}
		file := os.NewFile(uintptr(e.Fd), "virsh")                 // For FAN_NOFD it is nil, whose methods fail.
		if program, err := file.Stat(); err == nil && e.Pid != 0 { // The PID is 0 for a process in another namespace.
			started[int(e.Pid)] = program
		}
		_ = file.Close()
	}
	return started
}

// examine waits until a process runs the program, and then records its command.
func (w *Watch) examine(ctx context.Context, pid int, program os.FileInfo, began time.Time) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return
	}
	exe := "/proc/" + strconv.Itoa(pid) + "/exe"
	var args []string
	wait.Within(ctx, MaxDelay, pollInterval, func() bool {
		running, err := os.Stat(exe)
		if os.SameFile(running, program) { // Until then, it has its parent's arguments.
			args, err = process.CmdLine()
		}
		return err != nil || len(args) > 0
	})
	stat, statErr := process.Stat()
	status, statusErr := process.NewStatus()
	if len(args) == 0 || statErr != nil || statusErr != nil {
		return
	}

	c := parse(args[1:min(len(args), maxArguments)])
	c.urgent = c.urgent && status.UIDs[1] == 0 // Any user can start virsh, even without access to libvirt.
	c.began = began
	c.runs = func() bool {
		_, err := os.Readlink(exe)
		return err == nil
	}
	w.add(c, stat.PPID)
}

// add records a command that the process script has started, and forgets those that no longer matter.
func (w *Watch) add(c command, script int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.scripts == nil {
		w.scripts = map[int]time.Time{}
	}
	maps.DeleteFunc(w.scripts, func(_ int, last time.Time) bool { return c.began.Sub(last) >= loopInterval })
	_, c.looped = w.scripts[script]
	w.scripts[script] = c.began

	recent := slices.DeleteFunc(slices.Clone(w.commands()), func(old command) bool { return !old.matters() })
	w.recent.Store(new(append(recent, c)))
}

func (w *Watch) commands() []command {
	if recent := w.recent.Load(); recent != nil {
		return *recent
	}
	return nil
}
