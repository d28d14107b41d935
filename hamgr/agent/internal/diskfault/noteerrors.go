package diskfault

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// NoteErrors records the errors of a guest that has no backup host in the health of its storage, until ctx ends. In
// restart mode it records all errors, because KeepReplica waits for one after the session has ended.
func (g Guest) NoteErrors(ctx context.Context, libvirt Libvirt, drives func(context.Context) ([]Drive, error)) {
	events := make(chan virt.DiskError, 1)
	libvirt.OnDiskError(ctx, g.Name, func(e virt.DiskError) {
		select {
		case events <- e:
		default:
		}
	})

	counters := func() (map[string]uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		return libvirt.FailedRequests(ctx, g.Name)
	}
	before, _ := counters() // A guest that is not running yet starts at zero.

	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			if g.State().Protections[g.Name].Phase != core.Solo && !g.failoverReboots() {
				continue
			}
			if list, err := drives(ctx); err == nil { // Otherwise the next error or a probe finds the fault.
				f := faultOf(list, e)
				f.counted = true // If QEMU does not answer, its event is believed.
				if now, err := counters(); err == nil {
					f.counted, before = now[f.drive.alias] > before[f.drive.alias], now
				}
				if !f.readOnly {
					g.record(ctx, f)
				}
			}
			_ = wait.Sleep(ctx, pollInterval)
		}
	}
}
