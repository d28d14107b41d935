package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

const mib = 1 << 20

// faulty is a replica of one disk on a volume that can fail.
type faulty struct {
	*testing.T
	*Disks
	volume *volume.Volume
	path   string
	layout []wire.Disk
}

// newFaulty returns a replica of session "a" whose first filled bytes are 'a', committed as epoch 1 and flushed.
func newFaulty(t *testing.T, disk wire.Disk, filled uint64) *faulty {
	v := volume.ForTest(t, 256*mib)
	f := &faulty{T: t, volume: v, path: v.Dir() + "/guest/1", layout: []wire.Disk{disk}}
	var err error
	f.Disks, err = CreateDisks(f.path, "a", f.layout)
	check.Must(t, err)
	t.Cleanup(func() { f.Close() })
	check.Must(t, f.WriteHello(wire.Hello{Session: "a"}))
	f.files[0].busy.Store(true) // only a flush writes to the device, which makes the tests deterministic
	check.Must(t, f.commit(1, 0, filled, 'a'))
	f.flush()
	return f
}

var rawDisk = wire.Disk{Target: "vda", Size: 40 * mib}

func (f *faulty) send(epoch, offset, length uint64, value byte) error {
	var writes uint64
	for end := offset + length; offset < end; offset += mib / 2 {
		if err := f.Add(epoch, payload(f.T, data(0, offset, value, int(min(mib/2, end-offset))))); err != nil {
			return err
		}
		writes++
	}
	f.Expect(epoch, writes)
	return nil
}

func (f *faulty) commit(epoch, offset, length uint64, value byte) error {
	if err := f.send(epoch, offset, length, value); err != nil {
		return err
	}
	return f.Commit(epoch)
}

func (f *faulty) flush() {
	f.Helper()
	if done, err := f.Flush(); !done || err != nil {
		f.Fatalf("got Flush() = %v, %v, want true, nil", done, err)
	}
}

// writeBack does what the kernel does in the background. The error does not reach the replica's descriptors directly.
func (f *faulty) writeBack(path string) { _ = syncFile(path) }

// resync starts session "b", which is staged, and sends it length bytes of 'b' without committing them.
func (f *faulty) resync(length uint64) {
	f.Helper()
	check.Must(f.T, f.Close())
	resume := &Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: f.volume.Dir() + "/guest/3"}
	d, err := Open(f.path, OpenOptions{Session: "b", Disks: f.layout, Resume: resume})
	check.Must(f.T, err)
	f.Disks, f.path = d, resume.Dir
	check.Must(f.T, f.KeepOlder(func() { f.Error("got no room for the old copy, want room") }))
	check.Must(f.T, f.WriteHello(wire.Hello{Session: "b"}))
	check.Must(f.T, f.send(1, 0, length, 'b'))
}

// commitWithoutMerge is the first commit of a resync, after which the test runs the merge step by step.
func (f *faulty) commitWithoutMerge() {
	f.staging.phase = committed
	check.Must(f.T, f.Commit(1))
}

func (f *faulty) cutPower() {
	f.Helper()
	check.Must(f.T, f.volume.CutPower())
	f.Close()
	check.Must(f.T, f.volume.PowerOn())
	before := BootID
	BootID = func() string { return before() + "+" }
	f.Cleanup(func() { BootID = before })
}

// boot opens the copy as for an operator's order, and returns what the guest would read.
func (f *faulty) boot() []byte {
	f.Helper()
	info := Inspect(f.path)
	if info.Hello == nil {
		f.Fatalf("got a copy that is %s (%v), want a bootable one", info.State, info.Err)
	}
	d, err := Open(f.path, OpenOptions{Session: info.Hello.Session, Disks: f.layout, Stale: true})
	check.Must(f.T, err)
	check.Must(f.T, errors.Join(d.Freeze(9), d.Sync(), d.Close()))
	file, err := os.ReadFile(d.Path(0))
	check.Must(f.T, err)
	if d.Format(0) == "raw" {
		return file
	}
	disk := bytes.Repeat([]byte{'o'}, int(f.layout[0].Size)) // stands for the backing image
	for at := 0; at < len(disk); at += sector {
		copy(disk[at:], qcow2Image{f.T, file}.read(uint64(at)))
	}
	return disk
}

func (f *faulty) wantState(want State) Info {
	f.Helper()
	info := Inspect(f.path)
	if info.State != want {
		f.Fatalf("got state %s (%v), want %s", info.State, info.Err, want)
	}
	return info
}

func (f *faulty) wantAll(part []byte, want byte) {
	f.Helper()
	if other := len(part) - bytes.Count(part, []byte{want}); other > 0 {
		f.Errorf("got %d of %d bytes with other content, want all %q", other, len(part), want)
	}
}

var deviceFaults = map[string]func(*volume.Volume) error{"EIO": (*volume.Volume).FailIO, "thin": (*volume.Volume).FillPool}

func TestWriteBackErrorIsFinal(t *testing.T) {
	operations := map[string]func(*faulty) error{
		"flush":  func(f *faulty) error { _, err := f.Flush(); return err },
		"commit": func(f *faulty) error { return f.commit(3, 0, 512, 'c') },
		"discard": func(f *faulty) error {
			err := f.Add(3, payload(f.T, wire.DiskWrite{Length: 4096}))
			f.Expect(3, 1)
			return errors.Join(err, f.Commit(3))
		},
		"repeated commit": func(f *faulty) error { return f.Commit(2) },
		"failover":        func(f *faulty) error { return f.Freeze(2) },
		"promotion":       func(f *faulty) error { return f.Keep() },
		"boot":            func(f *faulty) error { return f.Sync() },
		"seal":            func(f *faulty) error { return f.Seal() },
		"close":           func(f *faulty) error { return errors.Join(f.Close(), f.Check()) },
	}
	for faultName, fault := range deviceFaults {
		for name, operation := range operations {
			t.Run(faultName+"/"+name, func(t *testing.T) {
				f := newFaulty(t, rawDisk, 4096)
				check.Must(t, f.commit(2, mib, mib, 'b'))
				check.Must(t, fault(f.volume))
				f.writeBack(f.Path(0))
				check.Must(t, f.volume.Heal())
				for range 2 {
					if err := operation(f); !errors.Is(err, ErrBroken) {
						t.Fatalf("got %v, want ErrBroken", err)
					}
				}
				if info := f.wantState(Failed); !strings.Contains(info.Err.Error(), "vda.raw") {
					t.Errorf("got cause %q, want one that names the file", info.Err)
				}
			})
		}
	}
}

// TestFailureSurvivesAPowerCut fails the flush itself, on a device that does not recover before the power cut.
func TestFailureSurvivesAPowerCut(t *testing.T) {
	for name, fault := range deviceFaults {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, rawDisk, 4096)
			check.Must(t, f.commit(2, mib, mib, 'b'))
			check.Must(t, fault(f.volume))
			if _, err := f.Flush(); !errors.Is(err, ErrBroken) {
				t.Fatalf("got %v, want ErrBroken", err)
			}
			check.Receive(t, f.Failed(), "the failure is signalled")
			f.cutPower()
			f.wantState(Failed)
			resume := &Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: f.path}
			for _, o := range []OpenOptions{{Session: "a", Stale: true}, {Session: "b", Resume: resume}} {
				if _, err := Open(f.path, o); !errors.Is(err, ErrBroken) {
					t.Errorf("got Open(%+v) = %v, want ErrBroken", o, err)
				}
			}
		})
	}
}

func TestWriteBackErrorInMerge(t *testing.T) {
	f := newFaulty(t, rawDisk, 4096)
	f.resync(4 * mib)
	f.commitWithoutMerge()
	f.mergeBatch() // records the overlay
	check.Must(t, f.volume.FillPool())
	f.merge()
	check.Must(t, f.volume.Heal())
	if _, err := f.Flush(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	f.wantState(Failed)
}

func TestWriteBackErrorInStagingSparesTheOldCopy(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	f.resync(mib)
	check.Must(t, f.volume.FillPool())
	f.writeBack(f.Path(0) + stagingSuffix)
	check.Must(t, f.volume.Heal())
	if err := f.Commit(1); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	check.Must(t, f.Close())
	f.wantState(Consistent)
	f.wantAll(f.boot()[:mib], 'a')
}

func TestPowerCutKeepsTheLastFlush(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	flushed := Inspect(f.path).FlushedAt
	check.Must(t, f.commit(2, 2*mib, mib, 'b'))
	f.cutPower()
	if info := f.wantState(Unclean); !info.Until.Equal(flushed) {
		t.Errorf("got a copy as of %v, want %v", info.Until, flushed)
	}
	if _, err := Open(f.path, OpenOptions{Session: "a", Disks: f.layout}); err == nil {
		t.Error("got an unclean copy without asking for a stale one, want an error")
	}

	d, err := Open(f.path, OpenOptions{Session: "a", Disks: f.layout, Stale: true})
	check.Must(t, err)
	check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Return(), d.Seal(), d.Close()))
	if info := f.wantState(Unclean); !info.Until.Equal(flushed) {
		t.Errorf("after a failed boot: got a copy as of %v, want %v", info.Until, flushed)
	}
	f.wantAll(f.boot()[:mib], 'a')
}

func TestSealedCopyIsCleanAfterAPowerCut(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, f.commit(2, 0, 2*mib, 'b'))
	check.Must(t, f.Seal())
	f.cutPower()
	f.wantState(Consistent)
	f.wantAll(f.boot()[:2*mib], 'b')
}

func TestPromotionSurvivesAPowerCut(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Keep(), f.Check())) // Check waits for a slow promotion.
	f.cutPower()
	if info := f.wantState(Unclean); info.Role != RolePrimary {
		t.Errorf("got role %q, want primary", info.Role)
	}
}

// TestPowerCutInResync cuts the power after each step of a resync. The copy is always the old one or the new one.
func TestPowerCutInResync(t *testing.T) {
	const size = 17 * mib // two batches
	for steps, more := -1, true; more; steps++ {
		f := newFaulty(t, rawDisk, size)
		check.Must(t, f.Seal())
		f.resync(size)
		if steps >= 0 {
			f.commitWithoutMerge()
		}
		for range steps {
			f.mergeBatch()
		}
		merged, err := f.Merged()
		check.Must(t, err)
		more = !merged
		if steps > 0 { // this write may be lost, but must not uncover the old copy
			check.Must(t, f.commit(2, size-4096, 4096, 'b'))
		}
		f.writeBack(filepath.Join(f.path, replicaMark))
		f.cutPower()
		state, content := Unclean, byte('b')
		if steps <= 0 {
			state, content = Consistent, 'a'
		}
		f.wantState(state)
		f.wantAll(f.boot()[:size], content)
		f.volume.Close()
	}
}

func TestProcessExitInResyncKeepsTheNewCopy(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	f.resync(mib)
	f.commitWithoutMerge()
	check.Must(t, f.Close())
	f.wantState(Consistent)
	f.wantAll(f.boot()[:mib], 'b')
}

func TestPowerCutInResyncInPlace(t *testing.T) {
	f := newFaulty(t, rawDisk, 2*mib)
	check.Must(t, f.Seal())
	f.resync(mib)
	f.staging.gone = func() {}
	f.giveUpOlder()
	f.merge()
	f.cutPower()
	if info := f.wantState(Inconsistent); !info.Until.IsZero() {
		t.Errorf("got a copy as of %v, want one that cannot be booted", info.Until)
	}
}

// TestOverlayAfterAPowerCut writes an overlay's table to the device, but not the data that it refers to.
func TestOverlayAfterAPowerCut(t *testing.T) {
	f := newFaulty(t, wire.Disk{Target: "vda", Size: 4 * mib, Backing: &wire.Image{File: "base", Format: "raw"}}, mib)
	check.Must(t, f.commit(2, mib, mib, 'n'))
	overlay := f.files[0]
	check.Must(t, overlay.punch(overlay.place(mib), mib))
	f.writeBack(f.Path(0))
	f.cutPower()
	f.wantState(Unclean)
	disk := f.boot()
	f.wantAll(disk[:mib], 'a')
	f.wantAll(disk[mib:], 'o')
}

func TestDemotionNeedsNoSpace(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Sync()))
	fillUp(t, f.volume.Dir())
	if os.WriteFile(f.volume.Dir()+"/probe", []byte("x"), 0o600) == nil {
		t.Fatal("got free space, want a full file system")
	}
	check.Must(t, errors.Join(f.Return(), f.Close()))
	if info := f.wantState(Consistent); info.Role != RoleReplica {
		t.Errorf("got role %q, want replica", info.Role)
	}
	f.wantAll(f.boot()[:mib], 'a')
}

// TestUnreadableMetadata makes each metadata file unreadable in turn.
func TestUnreadableMetadata(t *testing.T) {
	for _, name := range []string{replicaMark, flushedName, helloName, manifestName} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, rawDisk, 4096)
			check.Must(t, errors.Join(f.Close(), f.volume.Sync(), volume.Evict(filepath.Join(f.path, name))))
			check.Must(t, f.volume.FailIO())
			if info := f.wantState(Unknown); !errors.Is(info.Err, syscall.EIO) {
				t.Errorf("got cause %v, want EIO", info.Err)
			}
			if _, err := CreateDisks(f.path, "b", f.layout); err == nil {
				t.Error("got a new replica in place of one that cannot be read, want an error")
			}
			check.Must(t, f.volume.Heal())
			f.wantState(Consistent)
		})
	}
}

// fillUp takes all free space in dir, as a guest does that runs from the same disk_dir. It returns the path of its file.
func fillUp(t *testing.T, dir string) string {
	t.Helper()
	filler, err := os.CreateTemp(dir, "filler")
	check.Must(t, err)
	defer filler.Close()
	for offset, step := int64(0), int64(64*mib); step >= 1024; {
		if syscall.Fallocate(int(filler.Fd()), 0, offset, step) == nil {
			offset += step
		} else {
			step /= 2
		}
	}
	return filler.Name()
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
