package detector

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/hamgr/hamgr/test/check"
	"golang.org/x/sys/unix"
)

// TestThreadedChild is the child process of startThreaded.
func TestThreadedChild(t *testing.T) {
	if os.Getenv("HAMGR_THREADED_CHILD") == "" {
		t.Skip("runs only as a child process")
	}
	fmt.Println()
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// startThreaded starts a process with several threads, as every Go program has.
func startThreaded(t *testing.T) *os.Process {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestThreadedChild$")
	cmd.Env = append(os.Environ(), "HAMGR_THREADED_CHILD=1")
	_, out := pipes(t, cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return cmd.Process
}

// TestThreadExitRevealsKill covers both methods. The process's own pidfd plays no part in it.
func TestThreadExitRevealsKill(t *testing.T) {
	for _, method := range []string{"pidfd", "signal"} {
		t.Run(method, func(t *testing.T) {
			child := startThreaded(t)
			tids := oldestThreads(child.Pid)
			if len(tids) != sentinelCount {
				t.Fatalf("got threads %v, want %d", tids, sentinelCount)
			}

			result := make(chan error, 1)
			go func() {
				if method == "pidfd" {
					result <- awaitThreadFDs(t.Context(), tids)
					return
				}
				probeThreads(t.Context(), child.Pid, tids)
				result <- nil
			}()

			if err := child.Kill(); err != nil {
				t.Fatal(err)
			}
			if err := check.Receive(t, result, "the exit of a thread"); errors.Is(err, unix.EINVAL) {
				t.Skip("this kernel has no pidfds for threads")
			}

			if unix.Tgkill(child.Pid, tids[0], 0) == nil && unix.Tgkill(child.Pid, tids[1], 0) == nil {
				// A thread's pidfd becomes readable just before the thread is released.
				state, _ := (&Process{PID: child.Pid}).thread(fmt.Sprintf("task/%d/stat", tids[0]))
				other, _ := (&Process{PID: child.Pid}).thread(fmt.Sprintf("task/%d/stat", tids[1]))
				if (state.flags|other.flags)&pfExiting == 0 {
					t.Error("got two running threads, want one that has exited")
				}
			}
		})
	}
}

func TestAwaitKill(t *testing.T) {
	child := startThreaded(t)
	fd, err := unix.PidfdOpen(child.Pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	p := &Process{PID: child.Pid}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if status, killed := p.awaitKill(ctx, fd); killed {
		t.Fatalf("got status %#x for a running process, want none", status)
	}

	statuses := make(chan unix.WaitStatus, 1)
	go func() {
		status, _ := p.awaitKill(t.Context(), fd)
		statuses <- status
	}()
	if err := child.Kill(); err != nil {
		t.Fatal(err)
	}
	if got := check.Receive(t, statuses, "the kill"); got.Signal() != unix.SIGKILL {
		t.Errorf("got status %#x, want SIGKILL", got)
	}
}
