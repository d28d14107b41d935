package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// ownStep is a step of a copy with an own overlay. prepare returns the step, and a check of the copy after it.
type ownStep struct {
	prepare           func(t *testing.T) (run func() error, verify func(err error))
	changes, optional string // see step
}

// ownNoise matches the random parts of a name, and the directories that hold the files.
var ownNoise = regexp.MustCompile(`\.[A-Z2-7]{10}|\d{4,}$| \(deleted\)|[^ ]*/`)

// sweep makes each call on the overlay and each of the changes fail in turn. The step must return that error, unless
// optional matches the call and the result.
func (s ownStep) sweep(t *testing.T) {
	root := smallFileSystem(t, "64m")
	t.Setenv("TMPDIR", root)
	calls, err := s.play(t, root, -1)
	changes := slices.DeleteFunc(slices.Clone(calls), func(call string) bool { return !durableCall.MatchString(call) })
	if got, want := strings.Join(changes, ", "), strings.Join(strings.Fields(s.changes), " "); err != nil || got != want {
		t.Errorf("got the error %v and the changes\n%s\nwant\n%s", err, got, want)
	}

	onOverlay, optional := regexp.MustCompile(`^(open|read|write|allocate|truncate|flush|remove) vda`), regexp.MustCompile("^("+s.optional+")$")
	for i, call := range calls {
		if onOverlay.MatchString(call) || durableCall.MatchString(call) {
			if _, err := s.play(t, root, i); !errors.Is(err, unix.EIO) && !optional.MatchString(fmt.Sprint(call, ": ", err)) {
				t.Errorf("got %v after a failure of call %d, %q, want EIO", err, i, call)
			}
		}
	}
}

// play runs the step in a new directory below root. The call with the given index fails.
func (s ownStep) play(t *testing.T, root string, failing int) (calls []string, err error) {
	t.Run(fmt.Sprint(failing), func(t *testing.T) {
		run, verify := s.prepare(t)
		check.Must(t, inject.Files(root, func(c inject.Call) unix.Errno {
			if _, err := os.Lstat(filepath.Join(root, c.Path)); c.Name == "remove" && err != nil {
				return 0 // os.Remove would report that the file is missing.
			}
			calls = append(calls, ownNoise.ReplaceAllString(c.String(), ""))
			return map[int]unix.Errno{failing: unix.EIO}[len(calls)-1]
		}, func() { err = run() }))
		verify(err)
	})
	return calls, err
}

func (o *overBase) sealed(pools Pools) (dir string, create func() error) {
	dir = o.TempDir() + "/1"
	return dir, func() error {
		return CreateSealed(dir, wire.Hello{Session: handover.Session, Disks: o.layout()}, time.Unix(7, 0), pools, Bases{ownBase})
	}
}

func (o *overBase) resumeIn(dir string) (*Disks, error) {
	return Open(dir, OpenOptions{Session: "b", Disks: o.layout(), Resume: &Resume{Known: []wire.Moment{handover}, Dir: dir}})
}

func TestFailedCallsOfASealedOverlay(t *testing.T) {
	prepare := func(t *testing.T) (func() error, func(error)) {
		dir, create := (&overBase{T: t, guest: filledBlocks(1)}).sealed(nil)
		return create, func(err error) {
			info := Inspect(dir)
			if err == nil && (info.State != Consistent || !info.FlushedAt.Equal(time.Unix(7, 0))) || err != nil && info.Hello != nil {
				t.Errorf("got %+v after %v, want a replica as of the move, or none after an error", info, err)
			}
			if open := openBelow(dir); len(open) > 0 {
				t.Errorf("%q are still open", open)
			}
		}
	}
	ownStep{
		prepare: prepare,
		changes: `flush 001, flush replica, flush 1, rename made-by-hamgr, flush 1, rename made-by-hamgr, flush 1,
			rename made-by-hamgr, flush 1, truncate vda.own.qcow2, rename made-by-hamgr, flush 1,
			flush vda.own.qcow2, flush vda.own.qcow2.table, flush vda.own.qcow2.table,
			rename hello, flush 1, flush replica, rename flushed, flush 1`,
	}.sweep(t)
}

func TestFailedCallsOfAGrowingOverlay(t *testing.T) {
	prepare := func(t *testing.T) (func() error, func(error)) {
		o := &overBase{T: t, base: filledBlocks(1), guest: filledBlocks(1)}
		dir, create := o.sealed(nil)
		check.Must(t, create())
		o.guest = filledBlocks(1, 0)
		return func() (err error) {
				o.Disks, err = o.resumeIn(dir)
				return err
			}, func(err error) {
				if err == nil {
					o.wantGuest()
					check.Must(t, o.Close())
				}
				if Inspect(dir).State != Failed { // The next session completes the growth.
					o.adopt(o.resumeIn(dir))
					o.wantGuest()
				}
			}
	}
	ownStep{
		prepare:  prepare,
		changes:  `truncate vda.own.qcow2, flush vda.own.qcow2, flush vda.own.qcow2, flush 001`,
		optional: `.*: .* the size of disk vda has changed`, // That is the look at its size.
	}.sweep(t)
}

// interruptedOverBase returns a closed copy that has received all of its three blocks. The base has the first one too.
func interruptedOverBase(t *testing.T) *overBase {
	o := newOverBase(t, filledBlocks(1, 2, 3))
	o.guest = filledBlocks(1, 8, 9)
	o.KeepUnfinished()
	o.files[0].changes.Store(1) // A write-back in the background would keep the file open after Close.
	check.Must(t, errors.Join(o.Add(1, payload(t, o.blocks(0, 1, 2)...)), o.Close()))
	return o
}

func TestFailedCallsOfAContinuedOverlay(t *testing.T) {
	prepare := func(t *testing.T) (func() error, func(error)) {
		o, dir, other := interruptedOverBase(t), "", ownBase
		dir, other.ID = o.dir, "second"
		return func() (err error) {
				o.Disks, err = ContinueDisks(dir, dir, "b", o.layout(), other)
				return err
			}, func(err error) {
				if err == nil {
					defer o.Close()
					o.guest = o.base // The overlay hides nothing until the comparison.
					o.wantGuest()
				}
			}
	}
	ownStep{
		prepare: prepare,
		changes: `flush replica, flush 1, remove vda.own.qcow2.table, flush 1, rename made-by-hamgr, flush 1,
			truncate vda.own.qcow2, rename made-by-hamgr, flush 1, flush 001`,
		optional: `(open|read) vda.own.qcow2: <nil>`, // That is the look at its size.
	}.sweep(t)
}

func TestFailedCallsOfAComparisonOverABase(t *testing.T) {
	prepare := func(t *testing.T) (func() error, func(error)) {
		o := interruptedOverBase(t)
		o.adopt(ContinueDisks(o.dir, o.dir, "b", o.layout(), ownBase))
		o.guest = filledBlocks(1, 8, 0)
		o.TakeFrom([]Older{&countedOlder{content: o.base}})
		return func() error {
				_, err := o.Differ(sumsOf(o.guest))
				return err
			}, func(err error) {
				if err == nil {
					o.wantGuest()
				}
			}
	}
	ownStep{
		prepare: prepare,
	}.sweep(t)
}

func TestFailedCallsOfARewrite(t *testing.T) {
	prepare := func(t *testing.T) (func() error, func(error)) {
		o := newOverBase(t, filledBlocks(1))
		o.commit(data(0, sector, 'a', sector), wire.DiskWrite{Offset: cluster, Length: cluster})
		check.Must(t, errors.Join(o.Freeze(2), o.Sync(), o.Close()))
		put(t, o.dir, OwnOverlayName("vda")+tableSuffix)
		return o.rewrite, func(error) { o.wantGuest() }
	}
	ownStep{
		prepare: prepare,
		changes: `rename made-by-hamgr, flush 1, remove vda.own.qcow2.table, flush 1,
			truncate vda.own.qcow2.later, flush vda.own.qcow2.later, rename vda.own.qcow2, flush 1`,
	}.sweep(t)
}

func TestFailedCallsOfAWriteOverABase(t *testing.T) {
	ownStep{prepare: func(t *testing.T) (func() error, func(error)) {
		o := newOverBase(t, filledBlocks(1))
		return func() error { return o.files[0].writeEffective(data(0, 0, 'a', sector)) }, func(error) {}
	}}.sweep(t)
}

func TestFailedCallsOfASeedOverABase(t *testing.T) {
	ownStep{prepare: func(t *testing.T) (func() error, func(error)) {
		o := newOverBase(t, filledBlocks(1))
		f := &Follower{files: o.files, bases: []io.ReaderAt{&countedOlder{content: o.base}}}
		return func() error { return f.read(data(0, 0, 0, Block)) }, func(error) {}
	}}.sweep(t)
}
