package diskfault

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// NoteErrors records the errors of a guest that has no backup host in the health of its storage, until ctx ends.
func (g Guest) NoteErrors(ctx context.Context, libvirt Libvirt, drives func(context.Context) ([]Drive, error)) {
	events := make(chan virt.DiskError, 1)
	libvirt.OnDiskError(ctx, g.Name, func(e virt.DiskError) {
		select {
		case events <- e:
		default:
		}
	})

	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			if g.State().Protections[g.Name].Phase != core.Solo {
				continue
			}
			if list, err := drives(ctx); err == nil { // Otherwise the next error or a probe finds the fault.
				g.blameHost(ctx, faultOf(list, e))
			}
			_ = wait.Sleep(ctx, pollInterval)
		}
	}
}
