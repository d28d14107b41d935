package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
)

// fileStore is the imageStore for directories.
type fileStore struct{ host *virt.Host }

func (s fileStore) create(ctx context.Context, m apiv1.MovedDisk, guest *libvirtxml.Domain) (newImage, error) {
	qemu, _, err := s.host.QEMUUser(ctx, guest)
	if err != nil {
		return newImage{}, err
	}

	image := newImage{source: fileSource(m.To)}
	err = changeStorage(ctx, m.To, func() error { return reserveFile(m.To, qemu) })
	if errors.Is(err, errPrivateDirectory) {
		return image, nil
	}
	if err != nil {
		return newImage{}, err
	}

	image.id, err = patiently(ctx, func() (storageid.ID, error) { return storageid.Identify(ctx, m.To) })
	return image, err
}

// errPrivateDirectory means that root cannot search a directory. libvirt refuses an existing destination there, so it
// has to create the file itself, and hamgr will never delete that.
var errPrivateDirectory = errors.New("only QEMU's user can search the directory")

// reserveFile exclusively creates an empty file for QEMU, which libvirt accepts as the destination of a copy.
func reserveFile(path string, qemu asuser.User) error {
	dir := filepath.Dir(path)
	var stat unix.Stat_t
	if err := unix.Stat(dir+"/.", &stat); errors.Is(err, fs.ErrPermission) {
		return errPrivateDirectory
	}

	return qemu.Creator(dir).Do(func() error {
		f, err := safepath.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w; repeat the command to get another name", err)
		}
		if err != nil {
			return err
		}
		defer f.Close()

		// libvirt opens the file with O_CREAT, which fs.protected_regular forbids for others' files in a sticky
		// directory.
		if stat.Mode&unix.S_ISVTX == 0 {
			_ = f.Chown(qemu.UID, qemu.GID) // libvirt tries too, and reports it if QEMU cannot open the file.
		}
		if err := durable.SyncDir(dir); err != nil {
			return errors.Join(err, os.Remove(path))
		}
		return nil
	})
}

func (fileStore) resolve(ctx context.Context, id storageid.ID) storageid.Answer {
	answer, _ := patiently(ctx, func() (storageid.Answer, error) {
		answer := storageid.Resolve(ctx, id)
		return answer, answer.Err
	})
	return answer
}

func (fileStore) remove(ctx context.Context, id storageid.ID) error {
	return changeStorage(ctx, id.Name, func() error {
		return asuser.OrOwner(id.Name, func() error { return durable.Remove(id.Name) })
	})
}
