package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

var handover = wire.HandoverOf("x")

// newPrimaryCopy returns a copy that a guest has run from. It has filled the first MiB with 'p'.
func newPrimaryCopy(t *testing.T) *faulty {
	f := newFaulty(t, rawDisk, 2*mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Sync(), f.RemoveHello(), f.Close()))
	overwrite(t, f.Path(0), 0, bytes.Repeat([]byte{'p'}, mib))
	return f
}

func overwrite(t *testing.T, path string, at int64, data []byte) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	check.Must(t, err)
	_, err = file.WriteAt(data, at)
	check.Must(t, errors.Join(err, file.Sync(), file.Close()))
}

func (f *faulty) demote() error {
	return Demote(f.path, wire.Hello{Session: handover.Session, Disks: f.layout}, time.Now())
}

func (f *faulty) resumeHandover() {
	f.Helper()
	resume := &Resume{Known: []wire.Moment{handover}, Dir: f.volume.Dir() + "/guest/3"}
	d, err := Open(f.path, OpenOptions{Session: "b", Disks: f.layout, Resume: resume})
	check.Must(f.T, err)
	f.Disks, f.path = d, resume.Dir
	check.Must(f.T, errors.Join(f.KeepOlder(func() {}), f.WriteHello(wire.Hello{Session: "b"})))
}

func TestDemotedCopySurvivesPowerCuts(t *testing.T) {
	f := newPrimaryCopy(t)
	check.Must(t, f.demote())
	f.cutPower()
	if info := f.wantState(Consistent); info.Role != RoleReplica || info.Commit != handover {
		t.Fatalf("got a %s copy of %v, want a replica of %v", info.Role, info.Commit, handover)
	}

	f.resumeHandover()
	check.Must(t, f.send(1, 0, mib, 'b'))
	f.writeBack(f.Path(0))
	f.cutPower()
	f.wantState(Consistent)
	f.wantAll(content(t, f.Path(0))[:mib], 'p')

	f.resumeHandover()
	check.Must(t, errors.Join(f.commit(1, 0, mib/2, 'b'), f.Seal()))
	f.cutPower()
	disk := f.boot()
	f.wantAll(disk[:mib/2], 'b')
	f.wantAll(disk[mib/2:mib], 'p')
	f.wantAll(disk[mib:2*mib], 'a')
}

func TestDemoteRefuses(t *testing.T) {
	for name, prepare := range map[string]func(*faulty) error{
		"hard link": func(f *faulty) error { return os.Link(f.Path(0), f.volume.Dir()+"/backup.raw") },
		"resized":   func(f *faulty) error { return os.Truncate(f.Path(0), 41*mib) },
		"failed":    func(f *faulty) error { return os.WriteFile(filepath.Join(f.path, failedName), nil, 0o600) },
		"user's file": func(f *faulty) error {
			return os.WriteFile(filepath.Join(f.path, manifestName), []byte(failedName+"\n"), 0o600)
		},
		"I/O error": func(f *faulty) error { return f.volume.FailIO() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newPrimaryCopy(t)
			check.Must(t, prepare(f))
			if err := f.demote(); err == nil {
				t.Error("got no error, want one")
			}
			f.cutPower()
			if role := Inspect(f.path).Role; role != RolePrimary {
				t.Errorf("got the role %q, want %q", role, RolePrimary)
			}
		})
	}
}

func TestSmallerImageIsNotDemoted(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Sync, (*life).Close)
	l.layout[1].Size += Block
	if err := Demote(l.dir, wire.Hello{Session: "x", Disks: l.layout}, time.Now()); err == nil {
		t.Error("got no error from the demotion, want one")
	}
}
