package storage

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func inBackground(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	return done
}

// The file system blocks every change. A checkpoint, a new definition and a backup are already waiting for it.
func TestSafetyFailoverDoesNotWaitForTheDevice(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	r, err := NewReplica(t.TempDir(), Identity{Generation: 1}, wire.Layout{}, nil)
	check.Must(t, err)
	check.Must(t, r.Attach(f.Disks))
	checkpoint := func(epoch uint64) error {
		err := r.Begin(1, epoch)
		r.SetDeviceState([]byte("state"))
		f.Expect(epoch, 0)
		return errors.Join(err, r.Commit(1, epoch, 0))
	}
	check.Must(t, errors.Join(checkpoint(1), checkpoint(2)))
	if epoch := Inspect(f.path).Commit.Epoch; epoch != 2 {
		t.Errorf("got epoch %d in the mark, want 2", epoch)
	}

	thaw := f.volume.Freeze(t)
	hello := inBackground(func() error { return f.WriteHello(wire.Hello{Session: "a"}) })
	snapshot := inBackground(func() error { _, err := f.Snapshot(); return err })
	commit := inBackground(func() error { return checkpoint(3) })
	check.Until(t, "the commit writes the mark", func() bool {
		free := f.marking.TryLock()
		if free {
			f.marking.Unlock()
		}
		return !free
	})
	failover := inBackground(func() error { return errors.Join(r.Freeze(2), f.Keep()) })
	check.Must(t, check.Receive(t, failover, "the failover continues without the device"))

	thaw()
	check.Must(t, errors.Join(check.Receive(t, hello, "the hello"), check.Receive(t, commit, "the commit"), f.Check()))
	if err := check.Receive(t, snapshot, "the snapshot"); !errors.Is(err, ErrReplicaEnded) {
		t.Errorf("got %v for the snapshot, want ErrReplicaEnded", err)
	}
	f.cutPower()
	if role := Inspect(f.path).Role; role != RolePrimary {
		t.Errorf("got role %q, want primary", role)
	}
}
