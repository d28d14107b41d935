package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestReplicaWithoutItsHelloHasFailed(t *testing.T) {
	l := newLife(t, (*life).protect)
	if err := l.failing("rename hello", unix.EIO, l.describe); err == nil {
		t.Error("got no error from a failed update of the hello")
	}
	check.Must(t, l.RemoveHello())
	if err := l.Check(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
}

func TestStagedResyncNeedsNoHelloOfTheOldCopy(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, errors.Join(helloIn(l.dir, "").Remove(), l.fill(1, 'b'), l.commit(1), l.Freeze(2)))
	l.wantBootable()
}

func TestLostImageFailsTheCopy(t *testing.T) {
	for name, c := range map[string]struct {
		lose       func(path string) error
		onlyIfOpen bool
	}{
		"deleted":   {lose: os.Remove},
		"renamed":   {lose: func(path string) error { return os.Rename(path, path+".old") }},
		"truncated": {lose: func(path string) error { return os.Truncate(path, mib-1) }},
		"replaced": {onlyIfOpen: true, lose: func(path string) error {
			return errors.Join(os.Remove(path), os.WriteFile(path, make([]byte, mib), 0o600))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, wire.Disk{Target: "vda", Size: mib}, 4096)
			check.Must(t, errors.Join(f.WriteHello(wire.Hello{Session: "a", Disks: f.layout}), c.lose(f.Path(0))))
			if !c.onlyIfOpen && !f.wantState(Failed).Until.IsZero() {
				t.Error("got a time as of which the copy can be booted")
			}
			if err := f.commit(2, 0, 4096, 'b'); !errors.Is(err, ErrBroken) {
				t.Errorf("got %v from a commit, want ErrBroken", err)
			}
			f.wantState(Failed)
		})
	}
}

func TestDeletedMarkFailsTheReplica(t *testing.T) {
	f := newFaulty(t, rawDisk, 4096)
	check.Must(t, os.Remove(filepath.Join(f.path, replicaMark)))
	if err := f.Check(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	f.wantState(Failed)
}

func TestImageThatCannotBeExaminedIsNotLost(t *testing.T) {
	f := newFaulty(t, rawDisk, 4096)
	check.Must(t, f.WriteHello(wire.Hello{Session: "a", Disks: f.layout}))
	check.Must(t, errors.Join(os.Rename(f.Path(0), f.path+"/away"), os.Symlink("vda.raw", f.Path(0)))) // This gives ELOOP.
	check.Must(t, f.Check())
	f.wantState(Unknown)
}

func TestDeletedStagingOverlayKeepsTheOldCopy(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	f.resync(mib)
	check.Must(t, os.Remove(f.Path(0)+stagingSuffix))
	if err := f.Commit(1); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	check.Must(t, f.Close())
	f.wantAll(f.boot()[:mib], 'a')
}

func TestFrequentCommitsShareTheirChecks(t *testing.T) {
	commit := func(d *Disks) error { d.Expect(1, 0); return d.Commit(1) }
	for name, c := range map[string]struct {
		commits int
		pause   time.Duration
		next    func(*Disks) error
		want    error
	}{
		"within the burst":    {99, 0, commit, ErrBroken},
		"within the interval": {100, 9 * time.Millisecond, commit, nil},
		"after the interval":  {100, 10 * time.Millisecond, commit, ErrBroken},
		"a failover":          {100, 0, func(d *Disks) error { return d.Freeze(2) }, ErrBroken},
		"a flush":             {100, 0, func(d *Disks) error { _, err := d.Flush(); return err }, ErrBroken},
		"a known failure":     {100, 0, func(d *Disks) error { d.Check(); return commit(d) }, ErrBroken},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, err := CreateDisksIn(t.TempDir(), "a", []wire.Disk{{Target: "vda", Size: mib}}, nil)
			check.Must(t, err)
			defer synctest.Sleep(time.Minute) // The write-back ends.
			defer d.Close()
			for range c.commits {
				check.Must(t, commit(d))
			}
			check.Must(t, os.Remove(d.Path(0)))
			time.Sleep(c.pause)
			if err := c.next(d); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}
