package agent

import (
	"context"
	"log/slog"
	"sync"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Rescue ends the replication sessions that a dead daemon has left in this host's guests. It needs no cluster: resuming
// a guest that was paused for a checkpoint is safe, because its output stays buffered (invariant I6).
func Rescue(ctx context.Context, host *virt.Host, log *slog.Logger) {
	names, err := host.Running(ctx)
	if err != nil {
		log.Warn("could not list the guests on this host", "err", err)
	}

	ctx, cancel := context.WithTimeout(ctx, primary.FreeTimeout)
	defer cancel()
	var all sync.WaitGroup // A hung QEMU must delay neither the other guests nor the start of the daemon.
	for _, name := range names {
		all.Go(func() {
			if err := primary.Free(ctx, host, name); err != nil {
				log.Warn("could not check whether a guest is still paused by an earlier replication session",
					"domain", name, "err", err)
			}
		})
	}
	all.Wait()
}
