package storage

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// This file takes a copy through the steps of its life, and makes each system call of each step fail in turn. The steps
// are in steps_test.go.

// step is one operation on a copy.
type step struct {
	name string
	run  func(*life) error
	// changes are the calls that make the step durable, in their order. A flush must precede the claim that relies on it.
	changes string
	// optional matches the calls whose failure need not be reported.
	optional string
}

// outcome is the result of a step.
type outcome struct {
	err      error
	failed   string // the call that was made to fail; empty if the step has fewer calls
	changes  []string
	bootable bool
	broken   bool
}

var (
	// noise matches the random parts of a name, and the directories that hold the files.
	noise = regexp.MustCompile(`\.[A-Z2-7]{10}|\d{3,}$| \(deleted\)|guest/\d/|pool/guest\.hamgr/`)
	// readOnly matches the calls that change nothing.
	readOnly = regexp.MustCompile(`^(open|stat|statfs|list|read|poll) `)
	// durableCall matches the calls that step.changes lists. durable.Replace flushes its temporary file itself.
	durableCall = regexp.MustCompile(`^(flush|rename|link|truncate|remove) [^.]`)
)

// play runs the steps in an empty directory. The call with the given index in the last step fails.
func play(t *testing.T, root string, steps []step, failing int) (o outcome) {
	l := lifeIn(t, root)
	for _, s := range steps[:len(steps)-1] {
		check.Must(t, s.run(l))
	}

	calls := 0
	check.Must(t, inject.Files(root, func(c inject.Call) unix.Errno {
		if _, err := os.Lstat(filepath.Join(root, c.Path)); c.Name == "remove" && err != nil {
			return 0 // os.Remove would report that the file is missing.
		}
		call := noise.ReplaceAllString(c.String(), "")
		if calls++; durableCall.MatchString(call) {
			o.changes = append(o.changes, call)
		}
		if calls-1 != failing {
			return 0
		}
		o.failed = call
		return unix.EIO
	}, func() { o.err = steps[len(steps)-1].run(l) }))

	o.broken = l.Disks != nil && errors.Is(l.Check(), ErrBroken)
	var err error
	if o.bootable, err = l.end(); err != nil {
		t.Fatalf("after a failure of %q, which gave %v: %v", o.failed, o.err, err)
	}
	return o
}

// sweep makes each system call of each step fail. The step must return an error, or else have its usual effect. The copy
// must keep its last commit, or else know that it has failed. prepare comes before the steps, and may be nil.
func sweep(t *testing.T, prepare func(*life) error, steps ...step) {
	root := smallFileSystem(t, "64m")
	synctest.Test(t, func(t *testing.T) { // The number of calls then does not depend on the machine's speed.
		done := []step{{run: func(*life) error { return nil }}}
		if prepare != nil {
			done[0].run = prepare
		}
		wasBootable := play(t, root, done, -1).bootable
		for _, s := range steps {
			done = append(done, s)
			wasBootable = sweepLast(t, root, done, wasBootable)
		}
	})
}

// sweepLast is sweep for the last of the steps. It reports whether the copy can be booted after it.
func sweepLast(t *testing.T, root string, steps []step, wasBootable bool) bool {
	s, usual := steps[len(steps)-1], play(t, root, steps, -1)
	got, want := strings.Join(slices.Compact(slices.Clone(usual.changes)), ", "), strings.Join(strings.Fields(s.changes), " ")
	if usual.err != nil || got != want {
		t.Errorf("%s: got the error %v and the changes\n%s\nwant\n%s", s.name, usual.err, got, want)
	}

	optional := regexp.MustCompile("^(" + s.optional + ")$")
	for failing := 0; ; failing++ {
		o := play(t, root, steps, failing)
		if o.failed == "" {
			return usual.bootable
		}
		unaffected := readOnly.MatchString(o.failed) && slices.Equal(o.changes, usual.changes) && o.bootable == usual.bootable
		if o.err == nil && !unaffected && !optional.MatchString(o.failed) {
			t.Errorf("%s: got no error after a failure of call %d, %q, want one", s.name, failing, o.failed)
		}
		lost, reported := wasBootable && usual.bootable && !o.bootable, o.broken || errors.Is(o.err, ErrBroken)
		if lost && !reported {
			t.Errorf("%s: the copy is lost without a failure after call %d, %q, gave %v", s.name, failing, o.failed, o.err)
		}
	}
}
