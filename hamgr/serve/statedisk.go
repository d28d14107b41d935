package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/diskhealth"
	"github.com/hamgr/hamgr/hamgr/internal/health"
	"github.com/hamgr/hamgr/internal/wait"
)

// stateDiskInterval is the time between two looks at the results of the probe and of the Raft log.
const stateDiskInterval = time.Second

// watchStateDisk keeps the condition of the disk with data_dir in n.Health, until ctx ends.
func (n *Node) watchStateDisk(ctx context.Context) error {
	probe := diskhealth.WatchDir(ctx, new(health.Table), core.StatePart, n.Config.DataDir)
	for wait.Sleep(ctx, stateDiskInterval) == nil {
		part := withLogFault(probe.Part(), n.cluster.LogFault())
		n.Health.Set(part)

		for _, old := range n.State().Parts[n.Config.Node] {
			if old.Kind == core.StatePart && old.Name != core.CleanText(part.Name) { // data_dir has moved
				n.Health.Remove(old.Kind, old.Name)
			}
		}
	}
	return nil
}

// withLogFault adds a fault of the Raft log to the result of the probe. The cause omits the error's file names and
// indexes, because each new text would be another report.
func withLogFault(part core.Part, fault error) core.Part {
	errno, known := errors.AsType[syscall.Errno](fault)
	probeKnowsBetter := part.Health == core.HealthFailed || part.Health.Faulty() && !known
	if fault == nil || probeKnowsBetter {
		return part
	}

	part.Health, part.Cause = core.HealthFailed, "the Raft log cannot be written"
	switch {
	case errors.Is(fault, os.ErrDeadlineExceeded):
		part.Health = core.HealthStalled
	case errno == syscall.ENOSPC || errno == syscall.EDQUOT:
		part.Health = core.HealthFull
	case known:
		part.Cause += " (" + errno.Error() + ")"
	}
	return part
}

// stateAfter implements cluster.Config.StateAfter.
func (n *Node) stateAfter(ctx context.Context, addr string, index uint64) (core.State, error) {
	path := fmt.Sprintf("/v1/log-state?after=%d", index)
	return client.Get[core.State](ctx, client.NewPeerClient(n.Endpoint, addr), path)
}
