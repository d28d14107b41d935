package primary

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// QEMU's dirty bitmaps end with QEMU. After a start, the replica lacks only what is written from then on, provided that the images are
// as they were at the shutdown. Their size and time of change show that. Any other resync compares checksums.

// image is a guest's disk as its file system describes it.
type image struct {
	Target  string `json:"target"`
	Path    string `json:"path"`
	Inode   uint64 `json:"inode"` // 0: it is no regular file, so writes leave no trace
	Size    int64  `json:"size"`
	Written int64  `json:"written_ns"`
}

func imagesOf(disks []domain.Disk) (list []image) {
	for _, d := range disks {
		if !domain.IsBeside(d.Target) {
			list = append(list, imageAt(d.Target, d.Image.Path))
		}
	}
	return list
}

func imageAt(target, path string) image {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return image{Target: target, Path: path}
	}
	return image{target, path, st.Ino, st.Size, st.Mtim.Nano()}
}

// imagesNote is a file for each guest that was shut down here.
type imagesNote struct {
	Session string  `json:"session"` // which has brought the last writes to the backup
	Images  []image `json:"images"`
	Certain bool    `json:"certain"` // only the guest had written to them
}

func imagesNotePath(n *node.Node, uuid string) string { return n.NoteOf("images", uuid) }

func (note imagesNote) save(n *node.Node, uuid string) error {
	path := imagesNotePath(n, uuid)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.ReplaceJSON(path, note)
}

// ImagesChanged reports whether somebody has written to the images of a guest that is off.
func ImagesChanged(n *node.Node, o core.Protection) bool {
	var note imagesNote
	if durable.ReadJSON(imagesNotePath(n, o.UUID), &note) != nil {
		return true
	}
	return slices.ContainsFunc(note.Images, func(i image) bool { return imageAt(i.Target, i.Path) != i })
}

// TrackWrites begins a dirty bitmap for a guest that has just been started. The next session takes it for all writes since the
// shutdown if nothing had been written when it began. Only the first call after a shutdown does something.
func TrackWrites(ctx context.Context, n *node.Node, o core.Protection) {
	var note imagesNote
	path := imagesNotePath(n, o.UUID)
	if durable.ReadJSON(path, &note) != nil || os.Remove(path) != nil {
		return
	}
	if !note.Certain || slices.ContainsFunc(note.Images, func(i image) bool { return i.Inode == 0 }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	disks, err := volumesOf(ctx, n.Libvirt, o)
	if err == nil {
		err = mirror.Mark(ctx, n.Libvirt.Monitor(o.Domain), mirrored(disks, 0), func() string {
			if !slices.Equal(imagesOf(disks), note.Images) {
				return "changed" // no moment, so no session uses it
			}
			return nameOf(wire.Moment{Session: note.Session, Epoch: 1})
		})
	}
	if err != nil {
		n.Log.Info("cannot track the guest's writes; the resync will compare checksums", "domain", o.Domain, "err", err)
	}
}

// volumesOf are those that a session of the guest replicates.
func volumesOf(ctx context.Context, host *domain.Host, o core.Protection) ([]domain.Disk, error) {
	info, err := host.Inspect(ctx, o.Domain)
	if err != nil {
		return nil, err
	}
	disks, err := host.Disks(ctx, info)
	if err != nil || o.Mode != core.ModeRestart {
		return disks, err
	}
	beside, err := host.Beside(ctx, info)
	return append(disks, beside...), err
}
