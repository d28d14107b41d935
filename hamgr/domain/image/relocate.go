package image

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Relocate copies one disk, and switches the guest and its definition to the copy. After an error the old image must be
// kept. If ctx is done, the copy continues in QEMU, and a later call completes it.
func Relocate(
	ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk, progress func(done, total uint64),
) error {
	r := relocation{host: h, guest: name, move: m, disk: newLibvirtDisk(h, name, m.Target, progress)}
	defer showInPool(ctx, h, m)
	return r.run(ctx)
}

// showInPool lets libvirt's tools show the new file of a move.
func showInPool(ctx context.Context, h *virt.Host, m apiv1.MovedDisk) {
	if m.Pool != "" && !isVolume(m) {
		_ = withPool(ctx, h, m.Pool, func(p storagePool) error { return p.Refresh(0) })
	}
}
