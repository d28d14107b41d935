package diskmirror

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// changedMark names the bitmap of a guest whose images have changed while it was off. No session uses it.
const changedMark = "changed"

// TrackWrites creates a dirty bitmap for a guest that has just started. If the images are still unchanged at that
// point, the next session uses the bitmap as the list of all writes since the shutdown. Only the first call after a
// shutdown has an effect.
func TrackWrites(ctx context.Context, n *node.Node, p core.Protection) {
	note, ok := takeImagesNote(n, p.UUID)
	if !ok || !note.tracksAll() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := note.startBitmap(ctx, n.Libvirt, p); err != nil {
		n.Log.Info("cannot track the guest's writes; the resync will compare checksums", "domain", p.Domain, "err", err)
	}
}

// startBitmap starts a dirty bitmap, and names it after the note's session if the images still match the note.
func (note imagesNote) startBitmap(ctx context.Context, host *virt.Host, p core.Protection) error {
	disks, err := volumesOf(ctx, host, p)
	if err != nil {
		return err
	}
	return mirror.Mark(ctx, host.Monitor(p.Domain), mirrored(disks, 0), func() string {
		if !slices.Equal(imagesOf(disks), note.Images) {
			return changedMark
		}
		return wire.Moment{Session: note.Session, Epoch: 1}.Bitmap()
	})
}

// volumesOf returns the volumes that a session of the guest replicates.
func volumesOf(ctx context.Context, host *virt.Host, p core.Protection) ([]image.Disk, error) {
	info, err := host.Inspect(ctx, p.Domain)
	if err != nil {
		return nil, err
	}
	disks, err := image.Disks(ctx, host, info)
	if err != nil || p.Mode != core.ModeRestart {
		return disks, err
	}
	beside, err := image.FirmwareDisks(ctx, host, info)
	if err != nil {
		return nil, err
	}
	return append(disks, beside...), nil
}
