package diskmirror

import (
	"context"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/blockjob"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// TrackedSince returns the moments since which QEMU knows all writes to the volumes.
func (t *Tracker) TrackedSince(ctx context.Context, volumes []image.Disk) (list []wire.Moment) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	names, err := mirror.Marks(ctx, t.node.Libvirt.Monitor(t.domain), mirrored(volumes, 0))
	if err != nil {
		t.log.Info("could not determine which blocks changed since the last sync", "err", err)
	}
	for _, name := range names {
		if moment, ok := momentOf(name); ok {
			list = append(list, moment)
		}
	}
	return list
}

func momentOf(name string) (m wire.Moment, ok bool) {
	session, epoch, ok := strings.Cut(name, "-")
	n, err := strconv.ParseUint(epoch, 10, 64)
	return wire.Moment{Session: session, Epoch: n}, ok && err == nil
}

// RemoveBitmaps removes all of hamgr's dirty bitmaps from a guest's QEMU, and any mirror jobs and temporary nodes
// that a dead process has left.
func RemoveBitmaps(ctx context.Context, host *virt.Host, name string) error {
	return removeBitmaps(ctx, host, host.Monitor(name), name)
}

func removeBitmaps(ctx context.Context, host *virt.Host, monitor *qmp.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := mirror.Stop(ctx, monitor); err != nil {
		return err
	}
	info, err := host.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := image.CheckResponding(ctx, host, info.Domain); err != nil { // Unmark examines every image.
		return err
	}
	if err := mirror.Unmark(ctx, monitor, func(string) bool { return false }); err != nil {
		return err
	}
	// Nodes that QEMU refuses to give up are harmless.
	inspect := func() (*libvirtxml.Domain, error) { return info.Domain, nil }
	return qmp.UnlessRefused(blockjob.CleanUp(ctx, name, monitor, inspect))
}

// cleanUpCopies removes the temporary nodes that a disk's move, or the sync of an earlier release, has left.
func (m *Mirror) cleanUpCopies(ctx context.Context) {
	defer m.queue.widen()()
	s := m.session
	err := blockjob.CleanUp(ctx, s.Policy.Domain, m.monitor(), func() (*libvirtxml.Domain, error) {
		return s.Info.Domain, image.CheckResponding(ctx, m.libvirt, s.Info.Domain)
	})
	if err != nil {
		m.log.Info("could not remove the temporary block nodes of a disk copy; this is harmless", "err", err)
	}
}
