package diskmirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage/wire"
)

// TestCopyWhileTheGuestWrites: whenever the guest writes to a part of a disk that is being read for the backup, the backup
// ends up with what the disk has.
func TestCopyWhileTheGuestWrites(t *testing.T) {
	const size, step = 64, 16
	rapid.Check(t, func(rt *rapid.T) {
		q := newQueue(t.Context(), func(error) {})
		disks := [][]byte{bytes.Repeat([]byte{1}, size), bytes.Repeat([]byte{1}, size)}
		guest := func() {
			for range rapid.IntRange(0, 3).Draw(rt, "writes") {
				w := wire.DiskWrite{Disk: rapid.IntRange(0, 1).Draw(rt, "disk"), Offset: rapid.Uint64Range(0, size-1).Draw(rt, "offset")}
				w.Length = rapid.Uint64Range(1, size-w.Offset).Draw(rt, "length")
				if v := rapid.Byte().Draw(rt, "value"); v != 0 {
					w.Data = bytes.Repeat([]byte{v}, int(w.Length))
				}
				apply(disks, w) // QEMU writes to the disk first
				if err := q.put(w); err != nil {
					rt.Fatal(err)
				}
			}
		}
		for disk := range disks {
			for at := uint64(0); at < size; at += step {
				guest()
				err := q.copy(&piece{disk: disk, offset: at, data: make([]byte, step)}, func(b []byte, offset uint64) error {
					guest()
					copy(b, disks[disk][offset:])
					guest()
					return nil
				})
				if err != nil {
					rt.Fatal(err)
				}
			}
		}
		guest()
		backup := [][]byte{make([]byte, size), make([]byte, size)}
		_, writes, err := q.take()
		if err != nil {
			rt.Fatal(err)
		}
		for _, w := range writes {
			apply(backup, w)
		}
		if !bytes.Equal(backup[0], disks[0]) || !bytes.Equal(backup[1], disks[1]) {
			rt.Fatalf("the disks are\n%v, and the backup has\n%v", disks, backup)
		}
	})
}

func apply(disks [][]byte, w wire.DiskWrite) {
	b := disks[w.Disk][w.Offset:][:w.Length]
	clear(b)
	copy(b, w.Data)
}

// TestCopyEndsWithTheSession: neither a disk that cannot be read nor a backup that takes nothing keeps it waiting.
func TestCopyEndsWithTheSession(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	q := newQueue(ctx, func(error) {})
	broken := errors.New("broken")
	if err := q.copy(&piece{data: make([]byte, 1)}, func([]byte, uint64) error { return broken }); !errors.Is(err, broken) || q.reading != nil {
		t.Errorf("%v, reading %v", err, q.reading)
	}
	if err := q.put(wire.DiskWrite{Length: maxQueued, Data: make([]byte, maxQueued)}); err != nil {
		t.Fatal(err)
	}
	err := q.copy(&piece{data: make([]byte, 1)}, func([]byte, uint64) error { cancel(); return nil })
	if !errors.Is(err, context.Canceled) || q.reading != nil {
		t.Errorf("%v, reading %v", err, q.reading)
	}
}

// TestRefusedWriteEndsTheCommits checks that QEMU sees no error, and that no epoch without the write can be committed.
func TestRefusedWriteEndsTheCommits(t *testing.T) {
	for name, write := range map[string]func(lenientTarget) error{
		"data":   func(to lenientTarget) error { return to.Write(0, []byte{1}) },
		"zeroes": func(to lenientTarget) error { return to.Zero(0, 1) },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		q := newQueue(ctx, func(error) {})
		q.committed(1)
		q.queued = maxQueued
		cancel()
		if err := write(lenientTarget{&target{queue: q}}); err != nil {
			t.Errorf("%s: QEMU is told %v", name, err)
		}
		if _, err := q.endEpoch(); err == nil {
			t.Errorf("%s: an epoch ended without the write", name)
		}
		if _, _, complete := q.uncommitted(); complete {
			t.Errorf("%s: the last writes count as complete", name)
		}
	}
}

// TestFirstCopyWithoutZeroes: QEMU sends all of a thin volume, and the backup has room for what is in use. A guest's own writes stay as they are.
func TestFirstCopyWithoutZeroes(t *testing.T) {
	const block = wire.SumBlock
	q := newQueue(t.Context(), func(error) {})
	data := make([]byte, 4*block+512)
	data[block], data[2*block+7] = 1, 1
	to := target{queue: q}
	if err := to.Write(block, data); err != nil {
		t.Fatal(err)
	}
	_, writes, err := q.take()
	if err != nil || len(writes) != 3 {
		t.Fatalf("%d writes, %v", len(writes), err)
	}
	for i, want := range []wire.DiskWrite{{Offset: block, Length: block}, {Offset: 2 * block, Length: 2 * block, Data: data[block : 3*block]}, {Offset: 4 * block, Length: block + 512}} {
		if got := writes[i]; got.Offset != want.Offset || got.Length != want.Length || !bytes.Equal(got.Data, want.Data) {
			t.Errorf("write %d: %d bytes at %d, %d of them sent", i, got.Length, got.Offset, len(got.Data))
		}
	}
	if _, err := q.endEpoch(); err != nil {
		t.Fatal(err)
	}
	if err := to.Write(0, make([]byte, block)); err != nil {
		t.Fatal(err)
	}
	if _, writes, err = q.take(); err != nil || len(writes) != 1 || writes[0].Data == nil {
		t.Errorf("zeroes that the guest writes: %d writes, %v", len(writes), err)
	}
}

// TestWriteback: the cache of an image is written out after a write to that disk, and of no other.
func TestWriteback(t *testing.T) {
	disks := []image.Disk{{Image: image.Image{Path: "rbd:a/b"}}}
	for _, name := range []string{"idle", "busy"} {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		disks = append(disks, image.Disk{Image: image.Image{Path: f.Name()}})
	}
	var none *writeback
	none.put(0)
	w := newWriteback(len(disks))
	w.put(0)
	w.put(2)
	ctx, cancel := context.WithCancel(t.Context())
	var started []string
	w.run(ctx, disks, func(f *os.File) {
		started = append(started, filepath.Base(f.Name()))
		cancel()
	})
	if len(started) != 1 || started[0] != "busy" {
		t.Errorf("written out: %v", started)
	}
}

// TestTPMIsOfTheEpoch: what a guest's TPM has kept before its output of an epoch was cut is among the epoch's writes, once. That holds also if the
// new file is as old and as long as the last one, and has the inode of one before.
func TestTPMIsOfTheEpoch(t *testing.T) {
	path, old := filepath.Join(t.TempDir(), "tpm2-00.permall"), time.Unix(1, 0)
	replace := func(text string) {
		t.Helper()
		if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Chtimes(path+".new", old, old), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	d := &Mirror{queue: newQueue(t.Context(), func(error) {})}
	d.tpm = findTPM([]image.Disk{{Target: "vda"}, {Target: image.TPMTarget, Image: image.Image{Path: path}}})
	defer d.tpm.close()
	if _, err := d.EndEpoch(); err == nil {
		t.Error("a TPM without a state is taken for one")
	}
	disk := make([]byte, wire.FileDisk)
	for n := range 50 {
		if n%3 > 0 {
			replace(fmt.Sprintf("state %02d", n))
		} else if n == 0 {
			replace("state 00")
		}
		count, err := d.EndEpoch()
		if err != nil {
			t.Fatal(err)
		}
		changed := n%3 > 0 || n == 0
		if has := count > 0; has != changed {
			t.Fatalf("epoch %d: changed %v, and sent %v", n, changed, has)
		}
		if !changed {
			continue
		}
		_, writes, err := d.queue.take()
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range writes {
			if clear(disk[w.Offset:][:w.Length]); w.Disk != 1 {
				t.Fatalf("the state was written to disk %d", w.Disk)
			}
			copy(disk[w.Offset:], w.Data)
		}
		if got, err := wire.ReadFile(bytes.NewReader(disk)); err != nil || string(got) != fmt.Sprintf("state %02d", n) {
			t.Fatalf("epoch %d has %q, %v", n, got, err)
		}
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := d.EndEpoch(); err != nil {
		t.Errorf("libvirt has removed the file with the guest: %v", err)
	}
}

// TestOlderBackup: one that would drop what is no disk is refused.
func TestOlderBackup(t *testing.T) {
	s := Session{}
	s.Volumes = []image.Disk{{Target: "vda"}}
	if err := s.backupTakesFirmware(); err != nil {
		t.Error(err)
	}
	s.Volumes = append(s.Volumes, image.Disk{Target: image.NVRAMTarget})
	if s.backupTakesFirmware() == nil {
		t.Error("the firmware's variables would be dropped")
	}
	if s.Accepted.Beside = true; s.backupTakesFirmware() != nil {
		t.Error("a backup that knows them is refused")
	}
}
