package storageid

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"

	"github.com/hamgr/hamgr/test/check"
)

func TestEncryptionOfStackedDevices(t *testing.T) {
	sys := t.TempDir()
	for _, d := range []struct {
		name, uuid, lower string
		want              Encryption
	}{
		{name: "sda"},
		{name: "sda/sda1"},
		{"luks", "CRYPT-LUKS2-0a1b-vault", "sda/sda1", Encrypted},
		{"plain", "CRYPT-PLAIN-scratch", "sda", Encrypted},
		{"integrity", "CRYPT-INTEGRITY-0a1b-data", "sda", Unencrypted},
		{"verity", "CRYPT-VERITY-0a1b-root", "sda", Unencrypted},
		{"volume", "LVM-abc", "sda/sda1", Unencrypted},
		{"volume-on-luks", "LVM-def", "luks", Encrypted},
		{"thin-volume", "LVM-ghi", "volume-on-luks", Encrypted},
		{"md0", "", "luks plain", Encrypted},
		{name: "md0/md0p1", want: Encrypted},
		{"extended", "LVM-jkl", "luks sda", PartlyEncrypted},
		{"above-extended", "LVM-mno", "extended luks", PartlyEncrypted},
	} {
		dir := filepath.Join(sys, d.name)
		check.Must(t, os.MkdirAll(dir+"/slaves", 0o755))
		if strings.Contains(d.name, "/") {
			check.Must(t, os.WriteFile(dir+"/partition", []byte("1\n"), 0o644))
		}
		if d.uuid != "" {
			check.Must(t, os.Mkdir(dir+"/dm", 0o755))
			check.Must(t, os.WriteFile(dir+"/dm/uuid", []byte(d.uuid+"\n"), 0o644))
		}
		for lower := range strings.FieldsSeq(d.lower) {
			check.Must(t, os.Symlink(filepath.Join(sys, lower), filepath.Join(dir, "slaves", filepath.Base(lower))))
		}
		if got, err := encryptionOfDevice(dir); got != d.want || err != nil {
			t.Errorf("%s: got %d (%v), want %d", d.name, got, err, d.want)
		}
	}

	check.Must(t, os.RemoveAll(sys+"/luks"))
	if _, err := encryptionOfDevice(sys + "/thin-volume"); err == nil {
		t.Error("got an answer although a lower device cannot be read")
	}
}

func TestEncryptionOfPaths(t *testing.T) {
	const dir = "/dev/shm/no/such/directory"
	if err := CheckEncrypted(t.Context(), dir); err == nil || err.Error() != dir+" is not on dm-crypt or encrypted ZFS" {
		t.Errorf("got %v for a new directory on a tmpfs", err)
	}
	if _, err := EncryptionOf(t.Context(), "/dev/inactive/volume"); err == nil {
		t.Error("got an answer for a device that does not exist")
	}
	if _, err := EncryptionOf(t.Context(), t.TempDir()); err != nil {
		t.Error(err)
	}
}

func TestUnreadableDeviceIsNotUnencrypted(t *testing.T) {
	for _, broken := range []string{"dm", "slaves"} { // Each must be a directory.
		dir := t.TempDir()
		check.Must(t, os.WriteFile(filepath.Join(dir, broken), nil, 0o644))
		if got, err := encryptionOfDevice(dir); err == nil {
			t.Errorf("%s: got %d, want an error", broken, got)
		}
	}
	if got, err := encryptionOfDevice(t.TempDir()); got != Unencrypted || err != nil {
		t.Errorf("got %d (%v) for a plain drive", got, err)
	}
	if err := CheckEncrypted(t.Context(), "/dev/shm/a\x00"); err == nil || !strings.Contains(err.Error(), "cannot tell") {
		t.Errorf("got %v for a path that cannot be examined", err)
	}
	if encrypts("CRYPT-SUBDEV-0a1b-data_dif") {
		t.Error("the device below dm-crypt counts as encrypted")
	}
}

func TestDeviceBelow(t *testing.T) {
	check.NeedRoot(t)
	file := filepath.Join(t.TempDir(), "disk")
	check.Must(t, os.WriteFile(file, make([]byte, 1<<20), 0o600))
	out, err := exec.Command("losetup", "--find", "--show", file).Output()
	check.Must(t, err)
	device := strings.TrimSpace(string(out))
	t.Cleanup(func() { check.Must(t, exec.Command("losetup", "--detach", device).Run()) })

	dir, _, err := storageBelow(device)
	check.Must(t, err)
	if dir, err = filepath.EvalSymlinks(dir); err != nil || filepath.Base(dir) != filepath.Base(device) {
		t.Errorf("got %q (%v) for %s", dir, err, device)
	}
	if dir, _, err := storageBelow("/dev/shm"); dir != "" || err != nil {
		t.Errorf("got %q (%v) for a tmpfs, want no device", dir, err)
	}
}

// fakeZFS installs a zfs command that knows the datasets tank/NAME, whose property encryption has the value NAME.
func fakeZFS(t *testing.T) {
	const script = `#!/bin/sh
case "$*" in
"get -H -o value encryption tank/"*) echo "${6#tank/}" ;;
*) echo "dataset does not exist" >&2; exit 1 ;;
esac
`
	dir := t.TempDir()
	check.Must(t, os.WriteFile(filepath.Join(dir, "zfs"), []byte(script), 0o755))
	t.Setenv("PATH", dir)
	t.Cleanup(func() { mounts, zvolLinks = ReadMounts, "/dev/zvol" })
}

func TestEncryptionOfZFS(t *testing.T) {
	fakeZFS(t)
	for dataset, c := range map[string]struct {
		want  Encryption
		fails string
	}{
		"tank/off": {}, "tank/on": {want: Encrypted}, "tank/aes-256-gcm": {want: Encrypted},
		"tank/-": {fails: "unknown value"}, "gone/off": {fails: "dataset does not exist"},
	} {
		// Like ZFS, the tmpfs has an anonymous device number.
		mounts = func() ([]*mountinfo.Info, error) {
			return []*mountinfo.Info{{Mountpoint: "/", FSType: "zfs", Source: dataset}}, nil
		}
		sys := t.TempDir()
		zvolLinks = t.TempDir()
		link := filepath.Join(zvolLinks, dataset)
		check.Must(t, os.Mkdir(filepath.Dir(link), 0o755))
		check.Must(t, os.Symlink("../../zd16", link))
		check.Must(t, os.Symlink("../../zd16p1", link+"-part1"))
		check.Must(t, os.MkdirAll(sys+"/zd16/zd16p1/partition", 0o755))

		for kind, examine := range map[string]func() (Encryption, error){
			"file":      func() (Encryption, error) { return EncryptionOf(t.Context(), "/dev/shm") },
			"volume":    func() (Encryption, error) { return encryptionOfDevice(sys + "/zd16") },
			"partition": func() (Encryption, error) { return encryptionOfDevice(sys + "/zd16/zd16p1") },
		} {
			got, err := examine()
			if got != c.want || (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
				t.Errorf("a %s in %s: got %d (%v), want %+v", kind, dataset, got, err, c)
			}
		}
	}
	if _, err := encryptionOfZvol("zd32"); err == nil || !strings.Contains(err.Error(), "has no link") {
		t.Errorf("got %v for a volume without a link", err)
	}
}

// Like Btrfs, the tmpfs has an anonymous device number.
func TestStorageBelowAnAnonymousDevice(t *testing.T) {
	t.Cleanup(func() { mounts = ReadMounts })
	for name, c := range map[string]struct {
		table     []*mountinfo.Info
		err, want error
	}{
		"the mounts are unknown":  {nil, os.ErrPermission, os.ErrPermission},
		"its device is missing":   {[]*mountinfo.Info{{Mountpoint: "/", FSType: "btrfs", Source: "/dev/inactive/volume"}}, nil, os.ErrNotExist},
		"it is its own source":    {[]*mountinfo.Info{{Mountpoint: "/", FSType: "btrfs", Source: "/dev/shm"}}, nil, nil},
		"its source is no device": {[]*mountinfo.Info{{Mountpoint: "/", FSType: "nfs", Source: "nas:/images"}}, nil, nil},
	} {
		mounts = func() ([]*mountinfo.Info, error) { return c.table, c.err }
		if got, err := EncryptionOf(t.Context(), "/dev/shm"); got != Unencrypted || !errors.Is(err, c.want) {
			t.Errorf("%s: got %d (%v), want %v", name, got, err, c.want)
		}
	}
}
