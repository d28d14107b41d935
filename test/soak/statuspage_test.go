package main

import (
	"errors"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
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
	rows, err := readRowJobs("../..")
	check.Must(t, err)
	want, err := p.fillIn(string(page), rows)
	check.Must(t, err)
	for row := range strings.Lines(string(page)) {
		switch {
		case !strings.HasPrefix(row, "| ") || strings.HasSuffix(row, "| Result |\n"):
		case !statusRow.MatchString(row):
			t.Errorf(`this row has no result; end it with "Never tested", and run make reference: %s`, row)
		case !strings.Contains(want, row):
			t.Errorf("this row is outdated; run make reference: %s", row)
		case strings.Contains(row, "| Failed |") != strings.Contains(row, "Cause:"):
			t.Errorf(`a row must contain "Cause:" if it fails, and only then: %s`, row)
		}
	}

	// Users do not choose by the race detector or by fuzzing, so those need a row only if they fail.
	listed := slices.Concat(slices.Collect(maps.Values(rows))...)
	for _, j := range p.jobs {
		needsRow := slices.Contains(releaseList, j.name) && j.kind != "race" && j.kind != "fuzz"
		name := packageInName.ReplaceAllString(j.name, "")
		if (needsRow || p.record[j.name].failed) && !slices.Contains(listed, name) {
			t.Errorf("%s has no row for %s, which has failed or is part of the release check", jobsPage, name)
		}
	}
}

func TestFillIn(t *testing.T) {
	p := proof{
		jobs: []*job{{name: "new"}, {name: "old"}, {name: "bad"}, {name: "never"}},
		record: record{
			"new": somePass, "old": {release: "01234567"},
			"bad": {release: "01234567", failed: true},
		},
		quick: map[string]bool{"quick": true},
	}
	row := func(result string) string { return "| A `flag` | Never tested | " + result + " |\n" }
	for jobs, want := range map[string]string{
		"":                  "Never tested",
		"new never old":     "No recorded run",
		"quick new quick":   "Passed",
		"new old new":       "Passed with older code",
		"old bad never new": "Failed",
	} {
		for _, before := range []string{"Never tested", "No recorded run", "Passed", "Passed with older code", "Failed"} {
			got, err := p.fillIn(row(before), rowJobs{"A `flag`": strings.Fields(jobs)})
			if err != nil || got != row(want) {
				t.Errorf("%s: got %q and %v, want %q", jobs, got, err, row(want))
			}
		}
	}
}

// emptyPages is a script that creates the files which an update of the status page reads.
const emptyPages = "mkdir -p docs test/soak && touch " + statusPage + " " + jobsPage

// rowA returns a script that gives the status page the row A, and writes one row of jobs.
func rowA(jobs string) string {
	return "echo '| A | | Never tested |' >" + statusPage + " && echo '" + jobsHeader + jobs + "' >" + jobsPage
}

func TestStatusPageErrors(t *testing.T) {
	for want, prepare := range map[string]string{
		"lock the record":        "rmdir test/soak",
		"tested.md: no such":     "rm " + statusPage,
		"a_test.go":              "ln -s missing a_test.go",
		"b_test.go":              "mkdir -p test/testbed/b_test.go",
		"want a commit":          `printf '\ta note without a job\n' >` + recordFile,
		`there is no job "gone"`: rowA("| A | `gone` |"),
		"needs a soak job":       rowA("| A | `make test` |"),
		`jobs for the row "B"`:   rowA("| B | `make sim` |"),
		"README.md: no such":     "rm " + jobsPage,
		"is a directory":         "mkdir " + statusPage + ".tmp",
	} {
		tree := worktree(t.TempDir())
		shell(t, tree, emptyPages+" && "+prepare)
		wantError(t, tree.updateStatusPage(), want)
	}
}

func TestUpdatesReleaseTheLock(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would release a forgotten lock.
	tree := worktree(t.TempDir())
	shell(t, tree, emptyPages)
	check.Must(t, tree.updateStatusPage())
	shell(t, tree, "flock -n test/soak true")
	check.Must(t, updateRecord(string(tree)+"/"+recordFile, func(record) {}))
	shell(t, tree, "flock -n test/soak true")
}

func TestFilesAreReplacedUnderAnExclusiveLock(t *testing.T) {
	tree := worktree(t.TempDir())
	shell(t, tree, emptyPages)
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
		t.Errorf("got %v and %v, want a pass", got, err)
	}
}
