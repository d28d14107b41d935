package virsh

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// install replaces path with a program that runs until its input ends, as an upgrade of virsh would.
func install(t *testing.T, path string) {
	t.Helper()
	// A copy by this process could still be open for writing in a child that another test has forked.
	check.Must(t, exec.CommandContext(t.Context(), "install", "/bin/cat", path+".new").Run())
	check.Must(t, os.Rename(path+".new", path))
}

// observe runs the program as a user until the watch has noticed one run, and returns that after its end.
func observe(t *testing.T, w *Watch, program string, uid uint32) command {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		guest := "guest" + strconv.FormatInt(time.Now().UnixNano(), 10)
		cmd := exec.CommandContext(t.Context(), program, "suspend", guest, "-")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid}}
		input, err := cmd.StdinPipe()
		check.Must(t, err)
		check.Must(t, cmd.Start())
		var found command
		noticed := wait.Within(t.Context(), loopInterval, pollInterval, func() bool {
			commands := w.commands()
			i := slices.IndexFunc(commands, func(c command) bool { return slices.Equal(c.domains, []string{guest}) })
			if i >= 0 {
				found = commands[i]
			}
			return i >= 0
		})
		ran := noticed && found.runs()
		check.Must(t, input.Close())
		_ = cmd.Wait() // Its files do not exist.
		if noticed {
			if !ran || found.runs() {
				t.Errorf("the command counts as running: %v before its end, %v after it", ran, found.runs())
			}
			return found
		}
	}
	t.Fatal("the watch has noticed no command")
	return command{}
}

func TestWatchNoticesCommandsAfterAnUpgrade(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)))
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	program := filepath.Join(dir, "virsh")
	install(t, program)

	var w Watch
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx, Programs()) }()
	if c := observe(t, &w, program, 0); !c.urgent || c.began.IsZero() {
		t.Errorf("root's suspend is recorded as %+v", c)
	}
	install(t, program)
	if observe(t, &w, program, 65534).urgent {
		t.Error("any user can delay checkpoints without a budget")
	}
	cancel()
	check.Must(t, check.Receive(t, ended, "the end of the watch"))

	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range descriptors {
		if target, _ := os.Readlink(fd); target == "anon_inode:[fanotify]" {
			t.Error("the kernel still queues events for the watch")
		}
	}
}

func TestWatchWithoutPrivilegesFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	ended := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // The thread ends with this goroutine.
		var none [2]unix.CapUserData
		err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
		if err == nil {
			err = new(Watch).Run(ctx, nil)
		}
		check.Send(t, ended, err, "the result")
	}()
	if err := check.Receive(t, ended, "the end of the watch"); !errors.Is(err, unix.EPERM) {
		t.Errorf("got %v, want %v", err, unix.EPERM)
	}
}

// eventOf returns the kernel's report that a process is about to run a file.
func eventOf(t *testing.T, pid int, path string) (event []byte, fd int) {
	t.Helper()
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	check.Must(t, err)
	event, err = binary.Append(nil, binary.NativeEndian, unix.FanotifyEventMetadata{Fd: int32(fd), Pid: int32(pid)})
	check.Must(t, err)
	return event, fd
}

// fakeEvents is a pipe that counts the changes of its deadline.
type fakeEvents struct {
	net.Conn
	deadlines atomic.Int32
}

func (e *fakeEvents) SetReadDeadline(t time.Time) error {
	e.deadlines.Add(1)
	return e.Conn.SetReadDeadline(t)
}

func TestWatchEndsAtOnceAndLeavesNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, _ := net.Pipe()
		const limit = 3*markInterval + time.Second
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		events, began, marks := &fakeEvents{Conn: conn}, time.Now(), int32(0)
		new(Watch).follow(ctx, events, func() { marks++ })
		synctest.Wait()
		if took := time.Since(began); took != limit || marks < 4 || marks > 5 {
			t.Errorf("got %d marks in %v, want one for each interval of %v", marks, took, limit)
		}
		if got := events.deadlines.Load(); got > marks+1 {
			t.Errorf("got %d deadlines for %d marks, want only one more for the end", got, marks)
		}
	})
}

// recordedEvents fails after its last event.
type recordedEvents struct{ io.Reader }

func (recordedEvents) SetReadDeadline(time.Time) error { return nil }

func TestFailingReadsDoNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		began, marks := time.Now(), 0
		new(Watch).follow(ctx, recordedEvents{iotest.ErrReader(unix.EMFILE)}, func() {
			if marks++; marks > 10 {
				cancel()
			}
		})
		if took := time.Since(began); took != 10*pollInterval {
			t.Errorf("ten failures took %v, want a pause after each", took)
		}
	})
}

func TestOnlySomeProcessesAreExaminedAtOnce(t *testing.T) {
	for busy, want := range map[int]int{maxExamined - 1: 1, maxExamined: 0} {
		synctest.Test(t, func(t *testing.T) {
			var reads []io.Reader // This process never runs /dev/null, so each of those events is examined for MaxDelay.
			for _, path := range append(slices.Repeat([]string{os.DevNull}, busy), "/proc/self/exe") {
				event, _ := eventOf(t, os.Getpid(), path)
				reads = append(reads, bytes.NewReader(event))
			}
			ctx, cancel := context.WithTimeout(t.Context(), pollInterval/2)
			defer cancel()
			var w Watch
			if w.follow(ctx, recordedEvents{io.MultiReader(reads...)}, func() {}); len(w.commands()) != want {
				t.Errorf("beside %d other processes: got %d commands, want %d", busy, len(w.commands()), want)
			}
		})
	}
}

func TestWatchCompletesItsExaminations(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	event, _ := eventOf(t, os.Getpid(), "/proc/self/exe")
	var w Watch
	if w.follow(ctx, recordedEvents{bytes.NewReader(event)}, cancel); len(w.commands()) != 1 {
		t.Errorf("got %d commands at the end of the watch, want the one that it had read", len(w.commands()))
	}
}

func TestProcessIsExaminedUntilItRunsTheProgram(t *testing.T) {
	running, exited := exec.CommandContext(t.Context(), "/bin/cat", "-", "web1"), exec.CommandContext(t.Context(), "/bin/cat")
	input, err := running.StdinPipe()
	check.Must(t, errors.Join(err, running.Start(), exited.Start()))
	defer func() { _ = errors.Join(input.Close(), running.Wait(), exited.Wait()) }() // The file web1 does not exist.
	check.Must(t, unix.Waitid(unix.P_PID, exited.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil))
	check.Until(t, "cat has its arguments", func() bool {
		args, _ := os.ReadFile("/proc/" + strconv.Itoa(running.Process.Pid) + "/cmdline")
		return bytes.Contains(args, []byte("web1"))
	})

	for name, c := range map[string]struct {
		pid      int
		program  string
		takes    time.Duration
		commands int
	}{
		"it runs the program": {running.Process.Pid, "/bin/cat", 0, 1},
		"it runs another one": {running.Process.Pid, "/bin/sh", MaxDelay, 0},
		"it has exited":       {exited.Process.Pid, "/bin/cat", 0, 0},
		"it is gone":          {math.MaxInt32, "/bin/cat", 0, 0},
	} {
		program, err := os.Stat(c.program)
		check.Must(t, err)
		synctest.Test(t, func(t *testing.T) {
			w, began := new(Watch), time.Now()
			w.examine(t.Context(), c.pid, program, began)
			got, took := w.commands(), time.Since(began)
			if len(got) != c.commands || took != c.takes || slices.ContainsFunc(got, func(c command) bool { return c.urgent }) {
				t.Errorf("%s: got %+v after %v, want %d ordinary commands after %v", name, got, took, c.commands, c.takes)
			}
		})
	}
}

func TestOnlyTheFileOfAWholeEventIsClosed(t *testing.T) {
	event, fd := eventOf(t, 42, os.DevNull)
	decode(append(event, 0)) // A partial event would have the descriptor 0.
	for fd, want := range map[int]error{fd: unix.EBADF, 0: nil} {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); !errors.Is(err, want) {
			t.Errorf("descriptor %d: got %v, want %v", fd, err, want)
		}
	}
}

func TestEventsOfOtherNamespacesAreIgnored(t *testing.T) {
	var events []byte
	for _, pid := range []int32{0, 42} {
		fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		check.Must(t, err)
		events, err = binary.Append(events, binary.NativeEndian, []unix.FanotifyEventMetadata{
			{Fd: int32(fd), Pid: pid}, {Fd: unix.FAN_NOFD, Pid: 7},
		})
		check.Must(t, err)
	}
	if started := decode(events); len(started) != 1 || started[42] == nil {
		t.Errorf("got %v, want only process 42", started)
	}
}

func TestProgramsFollowThePath(t *testing.T) {
	t.Setenv("PATH", "/opt/bin")
	if got, want := Programs(), []string{"/opt/bin/virsh", "/usr/bin/virsh"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
