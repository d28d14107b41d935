package primary

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/bootcheck"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/primary/replication"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// These functions work on a guest that has no Job.

// Free ends a session that an earlier process has left in a guest's QEMU, so that the guest keeps running.
func Free(ctx context.Context, host *virt.Host, name string) error {
	if err := replication.RecoverGuest(ctx, host, name); err != nil {
		return err
	}
	// Left-over jobs would keep a disk from being resized or detached. The next session stops them too.
	_ = mirror.Stop(ctx, host.Monitor(name))
	return nil
}

// Unmark removes hamgr's dirty bitmaps from a guest's QEMU.
func Unmark(ctx context.Context, host *virt.Host, name string) error {
	return diskmirror.RemoveBitmaps(ctx, host, name)
}

// TrackWrites creates a dirty bitmap for a guest that has just started.
func TrackWrites(ctx context.Context, n *node.Node, p core.Protection) {
	diskmirror.TrackWrites(ctx, n, p)
}

// CopyOff makes one attempt to copy or move a guest that is off. progress receives bytes.
func CopyOff(ctx context.Context, n *node.Node, p core.Protection, progress func(done, total uint64)) {
	replication.CopyOff(ctx, n, p, progress)
}

// ImagesChanged reports whether somebody may have written to the images of a guest that is off.
func ImagesChanged(n *node.Node, p core.Protection) bool { return diskmirror.ImagesChanged(n, p) }

// WatchImages watches the images of a guest that is off for changes that preserve their modification time. isOff must
// query libvirt on each call.
func WatchImages(n *node.Node, p core.Protection, isOff func() bool) error {
	return diskmirror.WatchImages(n, p, isOff)
}

// DisksRedefined reports whether the definition of a guest that is off has a disk that its replica lacks.
func DisksRedefined(n *node.Node, p core.Protection, info virt.Info) bool {
	return diskmirror.DisksRedefined(n, p, info)
}

// SettingsChanged reports whether the definition or the firmware state of a guest that is off differs from its replica's.
func SettingsChanged(n *node.Node, p core.Protection, info virt.Info) bool {
	return diskmirror.SettingsChanged(n, p, info)
}

// LostFirmware returns a file with the firmware state of a guest that is off that only its replica still has, or "".
func LostFirmware(n *node.Node, p core.Protection, info virt.Info) string {
	return diskmirror.LostFirmware(n, p, info)
}

// MissingBacking returns the backing file of a qcow2 image that is known not to exist, or "".
func MissingBacking(ctx context.Context, path string) (string, error) {
	return bootcheck.MissingBacking(ctx, path)
}
