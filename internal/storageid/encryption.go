package storageid

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
)

// Encryption says how much of an object's storage is behind dm-crypt or in an encrypted ZFS dataset. The encryption
// of a drive, and any below a ZFS pool, cannot be seen.
type Encryption int

// The values of Encryption. A device that spans several others can be partly encrypted.
const (
	Unencrypted Encryption = iota
	PartlyEncrypted
	Encrypted
)

// EncryptionOf examines the storage of a file, a directory or a block device.
func EncryptionOf(ctx context.Context, path string) (Encryption, error) {
	return Call(ctx, path, func() (Encryption, error) {
		device, dataset, err := storageBelow(path)
		switch {
		case dataset != "":
			return encryptionOfDataset(dataset)
		case err != nil || device == "":
			return Unencrypted, err
		}
		return encryptionOfDevice(device)
	})
}

// CheckEncrypted returns nil only if all new files in a directory are known to be encrypted. The directory need not
// exist yet.
func CheckEncrypted(ctx context.Context, dir string) error {
	existing, err := nearestExisting(ctx, dir)
	var e Encryption
	if err == nil {
		e, err = EncryptionOf(ctx, existing.Name)
	}
	switch {
	case err != nil:
		return fmt.Errorf("cannot tell whether %s is encrypted: %w", dir, err)
	case e != Encrypted:
		return fmt.Errorf("%s is not on dm-crypt or encrypted ZFS", dir)
	}
	return nil
}

// storageBelow returns the directory in /sys of the block device that holds a path, or else its ZFS dataset. Both are
// empty if there is neither, as on NFS.
func storageBelow(path string) (device, dataset string, _ error) {
	info, err := asuser.Read(path, os.Stat)
	if err != nil {
		return "", "", err
	}
	stat := info.Sys().(*syscall.Stat_t)
	number := stat.Dev
	if stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		number = stat.Rdev
	}
	dir := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		return dir, "", err
	}

	// Btrfs and ZFS have anonymous device numbers, so only the mount names their storage.
	target, err := asuser.Read(path, filepath.EvalSymlinks)
	if err != nil {
		return "", "", err
	}
	table, err := mounts()
	switch m := MountOf(table, target); {
	case m != nil && m.FSType == "zfs":
		return "", m.Source, nil
	case m != nil && m.FSType == "btrfs" && m.Source != path:
		return storageBelow(m.Source)
	}
	return "", "", err
}

// Tests replace these, because they have no ZFS.
var (
	mounts    = ReadMounts
	zvolLinks = "/dev/zvol"
)

// encryptionOfDataset asks ZFS about a file system or a volume. The kernel's files do not show its properties.
func encryptionOfDataset(name string) (Encryption, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, "zfs", "get", "-H", "-o", "value", "encryption", name).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(failed.Stderr))
	}
	switch value := string(bytes.TrimSpace(out)); {
	case err != nil:
		return Unencrypted, fmt.Errorf("zfs get encryption %s: %w", name, err)
	case value == "off":
		return Unencrypted, nil
	case value == "on", strings.HasPrefix(value, "aes-"):
		return Encrypted, nil
	default:
		return Unencrypted, fmt.Errorf("zfs get encryption %s: unknown value %.40q", name, value)
	}
}

// encryptionOfZvol finds the dataset of a device such as zd16 by the link that udev has made for it.
func encryptionOfZvol(device string) (Encryption, error) {
	var dataset string
	_ = filepath.WalkDir(zvolLinks, func(link string, _ fs.DirEntry, _ error) error { // Other links may come and go.
		if target, err := os.Readlink(link); err == nil && filepath.Base(target) == device {
			dataset = strings.TrimPrefix(link, zvolLinks+"/")
		}
		return nil
	})
	if dataset == "" {
		return Unencrypted, fmt.Errorf("the ZFS volume %s has no link in %s", device, zvolLinks)
	}
	return encryptionOfDataset(dataset)
}

// encryptionOfDevice follows the block device with this directory in /sys down to its drives.
func encryptionOfDevice(dir string) (Encryption, error) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return Unencrypted, err
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		return encryptionOfDevice(filepath.Dir(dir))
	}
	if device := filepath.Base(dir); strings.HasPrefix(device, "zd") {
		return encryptionOfZvol(device)
	}
	uuid, err := os.ReadFile(filepath.Join(dir, "dm/uuid"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Unencrypted, err
	}
	if encrypts(string(uuid)) {
		return Encrypted, nil
	}

	lower, err := os.ReadDir(filepath.Join(dir, "slaves"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Unencrypted, err
	}
	all := Unencrypted
	for i, device := range lower {
		e, err := encryptionOfDevice(filepath.Join(dir, "slaves", device.Name()))
		if err != nil {
			return Unencrypted, err
		}
		if i > 0 && e != all {
			return PartlyEncrypted, nil
		}
		all = e
	}
	return all, nil
}

// encrypts reports whether a device mapper UUID has the form CRYPT-TYPE-..., which cryptsetup gives its devices, and
// whether that type does more than check the data.
func encrypts(uuid string) bool {
	rest, found := strings.CutPrefix(uuid, "CRYPT-")
	kind, _, _ := strings.Cut(rest, "-")
	return found && kind != "VERITY" && kind != "INTEGRITY" && kind != "SUBDEV"
}
