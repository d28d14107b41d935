package sysmon

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

const normalSlack, monitorSlack = "50000", "2000000"

func addThread(t *testing.T, p procFS, tid, slack string) {
	check.Must(t, os.MkdirAll(filepath.Join(string(p), "self/task", tid), 0o700))
	check.Must(t, os.Mkdir(filepath.Dir(p.slackFile(tid)), 0o700))
	check.Must(t, os.WriteFile(p.slackFile(tid), []byte(slack), 0o600))
}

func wantSlack(t *testing.T, p procFS, tid, want string) {
	t.Helper()
	if got, err := os.ReadFile(p.slackFile(tid)); string(got) != want {
		t.Errorf("thread %s has the slack %s (%v), want %s", tid, got, err, want)
	}
}

// twoThreads returns a directory that imitates /proc.
func twoThreads(t *testing.T) (p procFS, main, monitor string) {
	p = procFS(t.TempDir())
	addThread(t, p, "1", normalSlack)
	addThread(t, p, "2", normalSlack)
	tids, err := p.threads()
	check.Must(t, err)
	return p, tids[0], tids[1]
}

func TestOnlyTheMonitorKeepsTheSlack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, main, monitor := twoThreads(t)
		ctx, cancel := context.WithCancel(t.Context())
		err := errors.New("it has not returned")
		go func() { err = p.relax(ctx, maxSlack) }()
		synctest.Wait()

		addThread(t, p, "3", monitorSlack)
		check.Must(t, os.Mkdir(filepath.Join(string(p), "self/task/4"), 0o700)) // This thread has exited.
		time.Sleep(3 * checkInterval)
		synctest.Wait()
		wantSlack(t, p, main, normalSlack)
		wantSlack(t, p, monitor, monitorSlack)
		wantSlack(t, p, "3", normalSlack)

		addThread(t, p, "5", monitorSlack)
		cancel()
		synctest.Wait()
		check.Must(t, err)
		wantSlack(t, p, monitor, normalSlack)
		wantSlack(t, p, "5", normalSlack)
	})
}

func TestAnErrorEndsTheSlack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _, monitor := twoThreads(t)
		time.AfterFunc(checkInterval/2, func() { os.RemoveAll(filepath.Join(string(p), "self")) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.relax(ctx, maxSlack); !errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil {
			t.Errorf("got %v and %v, want an immediate error about the list of threads", err, ctx.Err())
		}
		wantSlack(t, p, monitor, normalSlack)
	})
}

// TestTheSecondThreadIsTheMonitor fails if a new version of Go starts its threads in another order. SIGQUIT makes the
// runtime print the stack of the thread that receives it.
func TestTheSecondThreadIsTheMonitor(t *testing.T) {
	const child = "HAMGR_TEST_QUIT_MONITOR"
	if os.Getenv(child) != "" {
		began := time.Now()
		tids, err := procFS("/proc").threads()
		check.Must(t, err)
		check.Must(t, wait.Until(t.Context(), time.Millisecond, func() bool { // The thread may still be starting.
			status, _ := os.ReadFile("/proc/" + tids[1] + "/status")
			return regexp.MustCompile(`\nvoluntary_ctxt_switches:\s+\d\d`).Match(status) || time.Since(began) > time.Minute
		}))
		tid, _ := strconv.Atoi(tids[1])
		check.Must(t, unix.Tgkill(os.Getpid(), tid, unix.SIGQUIT))
		time.Sleep(time.Minute) // The signal ends the process.
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"=1", "GOTRACEBACK=system")
	out, _ := cmd.CombinedOutput()
	if !strings.Contains(string(out), "runtime.sysmon(") {
		t.Errorf("the second thread is not the monitor:\n%s", out)
	}
}

// On two processors, a slack of 2 ms delayed a network event by 61 ms when 48 goroutines blocked at once.
func TestSmallHostsGetLessSlack(t *testing.T) {
	for processors, want := range map[int]time.Duration{2: 500 * time.Microsecond, 8: maxSlack, 64: maxSlack} {
		if got := slackFor(processors); got != want {
			t.Errorf("got %v for %d processors, want %v", got, processors, want)
		}
	}
}
