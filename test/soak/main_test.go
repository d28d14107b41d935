package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// soakWithMakefile returns a soak in the current directory, in which the job "make sim" runs the given recipe.
func soakWithMakefile(t *testing.T, recipe string) (*soak, *strings.Builder) {
	tree := newRepository(t)
	shell(t, tree, `printf 'sim:\n\t%s\n' '`+recipe+`' >Makefile && echo out >.gitignore && `+
		"git add . && git commit -qm sim && mkdir -p out/soak")
	t.Chdir(string(tree))
	t.Setenv("MAKEFLAGS", "")
	printed := &strings.Builder{}
	return &soak{tree: tree, out: "out/soak", to: printed}, printed
}

func TestOnceKeepsTheLatestLog(t *testing.T) {
	s, printed := soakWithMakefile(t, "mkdir -p out/sim; echo $(SEEDS) | tee out/sim/result; test -e out/fixed")
	once := func() error {
		printed.Reset()
		return run(t.Context(), &soak{tree: s.tree, out: s.out, to: s.to}, "^make sim$", true, 0)
	}
	wantFiles := func(want string) {
		t.Helper()
		if got := shell(t, s.tree, "cd out/soak/once && grep -rlx 1000 | LC_ALL=C sort | xargs"); got != want {
			t.Errorf("got the files %q, want %q", got, want)
		}
	}
	check.Must(t, updateRecord(s.recordPath(), func(r record) { r["make chaos"] = somePass }))

	for range 2 {
		err, out := once(), printed.String()
		if err == nil || !strings.Contains(out, "to replay what failed:\n  make -s sim SEEDS=1000 ") {
			t.Errorf("got %v and %q, want a failure with the command that replays it", err, out)
		}
		if strings.Contains(out, "could not be kept") || strings.Contains(out, "already passed") {
			t.Errorf("got %q, want no remarks", out)
		}
		wantFiles("make-sim.failed make-sim/result")
	}

	shell(t, s.tree, "touch out/fixed")
	check.Must(t, once())
	wantFiles("make-sim.passed make-sim/result")
	if r, err := readRecord(s.recordPath()); len(r) != 2 {
		t.Errorf("got %v and %v, want the new pass beside that of the unselected job", r, err)
	}

	check.Must(t, once())
	if got := printed.String(); !strings.HasPrefix(got, "1 of 1 jobs have already passed") {
		t.Errorf("got %q, want the job to be omitted", got)
	}
}

// A soak that cannot keep its results must stop and name the cause.
func TestSoakReportsItsOwnFailures(t *testing.T) {
	both, onlyOnce := []bool{false, true}, []bool{true}
	for name, c := range map[string]struct {
		before, during, want string
		once                 []bool
	}{
		"an unreadable source file":  {"ln -s missing a_test.go", "false", "a_test.go", both},
		"a damaged record":           {"echo x >" + recordFile, "rm " + recordFile, "want a commit", both},
		"an unreadable record":       {"mkdir " + recordFile, "true", "read the record", both},
		"an unwritable record":       {"mkdir " + recordFile + ".tmp", "true", "write the record", both},
		"no directory for it":        {"", "rmdir test/soak", "lock the record: open", both},
		"no directory for locks":     {"touch out/soak/locks", "true", "lock make sim: mkdir", both},
		"an unwritable lock":         {"mkdir -p out/soak/locks/sim", "true", "is a directory", both},
		"no directory for logs":      {"touch out/soak/once", "true", "mkdir out/soak/once", onlyOnce},
		"the logs vanish in the job": {"", "rm -r out/soak/once; touch out/soak/once", "make-sim.failed", onlyOnce},
		"an unreadable log": {
			"mkdir out/soak/once; ln -s make-sim.failed out/soak/once/", "true", "symbolic links", onlyOnce,
		},
	} {
		for _, once := range c.once {
			t.Run(name, func(t *testing.T) {
				s, _ := soakWithMakefile(t, c.during)
				shell(t, s.tree, c.before)
				err := run(t.Context(), s, "^make sim$", once, check.Patience)
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("once=%t: got %v, want an error with %q", once, err, c.want)
				}
			})
		}
	}
}

func TestTimedSoakRunsLongCampaigns(t *testing.T) {
	s, printed := soakWithMakefile(t, "true")
	check.Must(t, run(t.Context(), s, "^make sim$", false, time.Nanosecond))
	if got := quoted(s.jobs[0].args(7)); got != "make -s sim SEEDS=50000 SEED=7" {
		t.Errorf("got %q, want the long campaign", got)
	}
	if got := printed.String(); !strings.Contains(got, "failures") || strings.Contains(got, "replay") {
		t.Errorf("got %q, want the table and no failure", got)
	}
}

func TestBadSelection(t *testing.T) {
	for only, want := range map[string]string{"(": "missing closing", "nothing": "none of"} {
		s, _ := soakWithMakefile(t, "true")
		if err := run(t.Context(), s, only, true, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", only, err, want)
		}
	}
}
