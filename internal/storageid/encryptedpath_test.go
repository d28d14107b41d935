package storageid

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestPathsOnDMCrypt(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		dir := system.OnDMCrypt()
		check.Must(t, CheckEncrypted(t.Context(), dir+"/not/created/yet"))

		file := filepath.Join(dir, "disk.raw")
		check.Must(t, os.WriteFile(file, nil, 0o600))
		if got, err := EncryptionOf(t.Context(), file); got != Encrypted || err != nil {
			t.Errorf("got %d (%v) for a file, want it encrypted", got, err)
		}
		if err := CheckEncrypted(t.Context(), file+"/below"); !errors.Is(err, unix.ENOTDIR) {
			t.Errorf("got %v below a file, want the cause", err)
		}

		// The storage of a device is not that of its node. This major number is reserved for local use.
		device := filepath.Join(dir, "device")
		check.Must(t, unix.Mknod(device, unix.S_IFBLK|0o600, int(unix.Mkdev(60, 0))))
		if got, err := EncryptionOf(t.Context(), device); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %d (%v) for a device that /sys does not list, want an error", got, err)
		}
	})
}

func TestBtrfsIsAsEncryptedAsItsDevice(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		device, dir := system.OnDMCrypt(), t.TempDir()
		system.Replace(dir, nil) // Like Btrfs, a tmpfs has an anonymous device number.
		for name, c := range map[string]struct {
			mountpoint, kind, source string
			want                     Encryption
		}{
			"Btrfs":                  {dir, "btrfs", device, Encrypted},
			"another file system":    {dir, "fuse", device, Unencrypted},
			"it is its own source":   {dir, "btrfs", dir, Unencrypted},
			"its mount is not known": {"/elsewhere", "btrfs", device, Unencrypted},
		} {
			table := fmt.Sprintf("30 1 0:99 / %s rw - %s %s rw\n", c.mountpoint, c.kind, c.source)
			system.Replace("/proc", map[string]string{"thread-self/mountinfo": table, "self/mountinfo": table})
			if got, err := EncryptionOf(t.Context(), dir); got != c.want || err != nil {
				t.Errorf("%s: got %d (%v), want %d", name, got, err, c.want)
			}
		}
	})
}
