package agent

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// idleCheckEvery is how often the agent looks whether its last guest or replica has gone.
const idleCheckEvery = 2 * time.Second

// returnMemory frees the buffers of ended sessions when the host becomes idle. An idle Go program would keep them for
// several minutes.
func (a *Agent) returnMemory(ctx context.Context) {
	for wasBusy := false; wait.Sleep(ctx, idleCheckEvery) == nil; {
		busy := len(a.jobs()) > 0 || !a.replicas.Empty()
		if wasBusy && !busy {
			runtime.GC() // Pooled buffers survive one collection.
			debug.FreeOSMemory()
		}
		wasBusy = busy
	}
}
