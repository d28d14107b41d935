package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// life is a copy of two disks, and what it should contain. Its methods are the steps that a copy goes through.
type life struct {
	*Disks
	t        *testing.T
	root     string
	layout   []wire.Disk
	written  [][]byte   // the guest's disks, with all writes so far
	commits  [][][]byte // the same at the last commit that succeeded, and at a later one that was attempted
	pending  uint64     // the number of writes in the next commit
	snapshot *Snapshot
}

// lifeIn empties a directory for a copy that does not exist yet.
func lifeIn(t *testing.T, root string) *life {
	check.Must(t, errors.Join(os.RemoveAll(root+"/guest"), os.RemoveAll(root+"/pool"), os.Mkdir(root+"/pool", 0o700)))
	return &life{t: t, root: root, written: [][]byte{make([]byte, 3*Block), make([]byte, 3*Block)}}
}

// newLife returns a copy on a small file system, after some steps.
func newLife(t *testing.T, steps ...func(*life) error) *life {
	t.Helper()
	l := lifeIn(t, smallFileSystem(t, "64m"))
	t.Cleanup(func() {
		if l.Disks != nil {
			l.Close()
		}
	})
	for _, run := range steps {
		check.Must(t, run(l))
	}
	return l
}

// failing returns the result of do while all calls that match a pattern fail.
func (l *life) failing(pattern string, errno unix.Errno, do func() error) (err error) {
	l.t.Helper()
	matches := regexp.MustCompile("^(" + pattern + ")$").MatchString
	check.Must(l.t, inject.Files(l.root, func(c inject.Call) unix.Errno {
		if matches(noise.ReplaceAllString(c.String(), "")) {
			return errno
		}
		return 0
	}, func() { err = do() }))
	return err
}

func (l *life) wantState(want State) Info {
	l.t.Helper()
	return (&faulty{T: l.t, path: l.dir}).wantState(want)
}

func (l *life) wantExists(want bool, names ...string) {
	l.t.Helper()
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(l.dir, name)); (err == nil) != want {
			l.t.Errorf("got %v for %s, want it to exist: %t", err, name, want)
		}
	}
}

func (l *life) wantBootable() {
	l.t.Helper()
	if bootable, err := l.end(); !bootable || err != nil {
		l.t.Errorf("got bootable = %t and the error %v, want the last commit", bootable, err)
	}
}

func (l *life) at(name string) string { return filepath.Join(l.root, "guest", name) }

// adopt makes the result of an Open the current copy.
func (l *life) adopt(d *Disks, err error) error {
	if err == nil {
		l.Disks = d
		l.Use(NewClaim(PriorityResync, nil))
		for _, f := range d.files {
			f.changes.Store(1) // A write-back in the background would keep the file open after Close.
		}
	}
	return err
}

func (l *life) write(epoch uint64, writes ...wire.DiskWrite) error {
	for _, w := range writes {
		clear(l.written[w.Disk][w.Offset:][:w.Length])
		copy(l.written[w.Disk][w.Offset:], w.Data)
	}
	l.pending += uint64(len(writes))
	return l.Add(epoch, payload(l.t, writes...))
}

func (l *life) commit(epoch uint64) error {
	l.commits = append(l.commits, [][]byte{bytes.Clone(l.written[0]), bytes.Clone(l.written[1])})
	l.Expect(epoch, l.pending)
	l.pending = 0
	err := l.Commit(epoch)
	if err == nil {
		l.commits = l.commits[len(l.commits)-1:]
	}
	return err
}

// end closes the copy, and reports whether the guest can be booted from it. If so, it must contain a whole commit.
func (l *life) end() (bootable bool, err error) {
	if l.snapshot != nil {
		l.snapshot.Close()
		l.snapshot.closeFiles()
	}
	if l.Disks != nil {
		err = l.Close()
	}
	dirs, _ := filepath.Glob(l.at("*")) // The pattern is valid.
	for _, dir := range dirs {
		if info := Inspect(dir); info.State == Consistent && info.Hello != nil {
			bootable, err = true, errors.Join(err, l.checkContent(dir, info.Hello))
		}
	}
	if open := openBelow(l.root); len(open) > 0 {
		err = errors.Join(err, fmt.Errorf("%q are still open", open))
	}
	return bootable, err
}

func (l *life) checkContent(dir string, h *wire.Hello) error {
	d, err := Open(dir, OpenOptions{Session: h.Session, Disks: h.Disks, Stale: true})
	if err != nil {
		return err
	}
	defer d.Close()

	if err := d.Freeze(0); err != nil {
		return err
	}
	for _, commit := range l.commits {
		same := true
		for i, disk := range h.Disks {
			same = same && bytes.Equal(content(l.t, d.Path(i))[d.files[i].place(0):][:disk.Size], commit[i][:disk.Size])
		}
		if same {
			return nil
		}
	}
	return errors.New("the copy can be booted, but does not contain the last commit")
}

// openBelow returns the files in a directory and below it that this process has open.
func openBelow(dir string) (paths []string) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*") // The pattern is valid.
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, dir+"/") {
			paths = append(paths, path)
		}
	}
	return paths
}

// create makes a copy whose first disk is in a pool, unless that disk is an overlay.
func (l *life) create(backing *wire.Image) error {
	l.layout = []wire.Disk{
		{Target: "vda", Size: 2 * Block, GrowsEmpty: true, Backing: backing}, {Target: "vdb", Size: 2 * Block, GrowsEmpty: true},
	}
	pools := Pools{}
	if backing == nil {
		pools["vda"] = l.root + "/pool/guest" + PoolSuffix
	}
	return l.adopt(CreateDisksIn(l.at("1"), "a", l.layout, pools))
}

func (l *life) describe() error { return l.WriteHello(wire.Hello{Session: l.session, Disks: l.layout}) }

func (l *life) fill(epoch uint64, value byte) error {
	return l.write(epoch, data(0, 0, value, 2*Block), data(1, 0, value, Block))
}

func (l *life) flush() error {
	done, err := l.Flush()
	if done == (err != nil) {
		l.t.Errorf("got Flush() = %t, %v", done, err)
	}
	return err
}

// protect makes a flushed replica of session a.
func (l *life) protect() error {
	return errors.Join(l.create(nil), l.describe(), l.fill(1, 'a'), l.commit(1), l.flush())
}

func (l *life) resume() error {
	resume := &Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: l.at("3")}
	return l.adopt(Open(l.at("1"), OpenOptions{Session: "b", Disks: l.layout, Resume: resume}))
}

// commitUnmerged is the first commit of a resync, after which the test runs the merge step by step.
func (l *life) commitUnmerged() error {
	l.staging.phase = committed
	return l.commit(1)
}

// stage leaves a resync that has had its first commit.
func (l *life) stage() error {
	return errors.Join(l.begin(), l.fill(1, 'b'), l.commitUnmerged())
}

func (l *life) mergeOnce() error { return errors.Join(l.mergeStep(), l.Check()) }

func (l *life) remove() error { _, err := Remove(l.dir); return err }

func (l *life) reopen() error {
	return l.adopt(Open(l.dir, OpenOptions{Session: l.session, Disks: l.layout}))
}

// begin leaves a resync before its first write.
func (l *life) begin() error {
	return errors.Join(l.protect(), l.Close(), l.resume(), l.KeepOlder(func() {}), l.describe())
}
