package diskmirror

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage/wire"
)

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
