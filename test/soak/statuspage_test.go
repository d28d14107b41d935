package main

import (
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestStatusPageMatchesRecord(t *testing.T) {
	p, err := readProof("../..")
	check.Must(t, err)
	page, err := os.ReadFile("../../" + statusPage)
	check.Must(t, err)
	for row := range strings.Lines(string(page)) {
		if !strings.HasPrefix(row, "| ") || strings.HasSuffix(row, "| Result |\n") {
			continue
		}
		want, err := p.fillIn(row)
		check.Must(t, err)
		switch {
		case !resultCell.MatchString(row):
			t.Errorf("this row does not end with Passes, Fails or Untested: %s", row)
		case row != want:
			t.Errorf("got %q, want %q; run make reference", row, want)
		case strings.Contains(row, "| Fails") != strings.Contains(row, "Cause:"):
			t.Errorf(`a row must contain "Cause:" if it fails, and only then: %s`, row)
		}
	}

	for _, name := range releaseList {
		if name = packageInName.ReplaceAllString(name, ""); !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("%s has no row for %s, which is part of the release check", statusPage, name)
		}
	}
}

func TestFillIn(t *testing.T) {
	p := proof{
		jobs:   []*job{{name: "new"}, {name: "old"}, {name: "bad"}, {name: "never"}},
		record: record{"new": somePass, "old": {release: "01234567"}, "bad": {release: "01234567", failed: true}},
	}
	for jobs, want := range map[string]verdict{
		"": untested, "(`new`, `make test`) ": passes, "(`old`, `new`) ": passes, "(`never`) ": untested,
		"(`bad`, `old`, `new`) ": fails,
	} {
		row := func(v verdict) string { return "| Fails over | `bad` | " + v.String() + " " + jobs + "|\n" }
		for before := range fails + 1 {
			if got, err := p.fillIn(row(before)); err != nil || got != row(want) {
				t.Errorf("got %q and %v, want %q", got, err, row(want))
			}
		}
	}
}

func TestStatusPageErrors(t *testing.T) {
	for want, prepare := range map[string]string{
		"lock the record":        "rmdir test/soak",
		"tested.md: no such":     "rm " + statusPage,
		"a_test.go":              "ln -s missing a_test.go",
		"b_test.go":              "mkdir -p test/testbed/b_test.go",
		"want a commit":          `printf '\ta note without a job\n' >` + recordFile,
		`there is no job "gone"`: "echo '| A | Passes (`gone`) |' >" + statusPage,
		"is a directory":         "mkdir " + statusPage + ".tmp",
	} {
		tree := worktree(t.TempDir())
		shell(t, tree, "mkdir -p docs test/soak && touch "+statusPage+" && "+prepare)
		wantError(t, tree.updateStatusPage(), want)
	}
}

func TestUpdatesReleaseTheLock(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would release a forgotten lock.
	tree := worktree(t.TempDir())
	shell(t, tree, "mkdir -p docs test/soak && touch "+statusPage)
	check.Must(t, tree.updateStatusPage())
	shell(t, tree, "flock -n test/soak true")
	check.Must(t, updateRecord(string(tree)+"/"+recordFile, func(record) {}))
	shell(t, tree, "flock -n test/soak true")
}

func TestFilesAreReplacedUnderAnExclusiveLock(t *testing.T) {
	tree := worktree(t.TempDir())
	shell(t, tree, "mkdir -p docs test/soak && touch "+statusPage)
	other, err := os.Open(string(tree) + "/test/soak")
	check.Must(t, err)
	defer other.Close()

	locked := 0
	check.Must(t, inject.Files(string(tree), func(call inject.Call) unix.Errno {
		if call.Name == "rename" && unix.Flock(int(other.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil {
			locked++
		}
		_ = unix.Flock(int(other.Fd()), unix.LOCK_UN)
		return 0
	}, func() {
		err = errors.Join(tree.updateStatusPage(), updateRecord(string(tree)+"/"+recordFile, func(record) {}))
	}))
	if locked != 2 || err != nil {
		t.Errorf("got %d files replaced under the lock and %v, want 2", locked, err)
	}
}

func TestFailedLockIsReportedAndLeavesNothingOpen(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close a forgotten directory.
	dir, result := t.TempDir(), make(chan error, 1)
	go func() {
		runtime.LockOSThread() // No other goroutine gets the thread with the filter.
		listener, err := inject.Install([]unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FLOCK, Jf: 1},
			{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOLCK)},
			{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		})
		if err == nil {
			err = errors.Join(unix.Close(int(listener)), updateRecord(dir+"/results.txt", func(record) {}))
		}
		result <- err
	}()
	wantError(t, check.Receive(t, result, "the update"), "lock the record: no locks available")
	shell(t, worktree(dir), `! readlink /proc/$PPID/fd/* | grep -Fx "$(pwd -P)"`)
}

func TestCombinedJobDoesNotNeedItsParts(t *testing.T) {
	p := proof{
		jobs:   []*job{{name: "race ./a"}, {name: "race"}},
		record: record{"race": {commit: "1", release: newestRelease}},
	}
	if got, err := p.verdictOf("race"); got != passes || err != nil {
		t.Errorf("got %v and %v, want %v", got, err, passes)
	}
}
