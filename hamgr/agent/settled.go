package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest is settled when hamgr is done with the copy that ran on this host. Only then can a domain with its name be
// taken for a standby, or for a guest that a user has started.

// settleTimeout limits the wait for a guest to settle.
const settleTimeout = 10 * time.Second

// freeTimePerGiB extends that wait for a large guest. The kernel reports no progress while it frees a process's memory.
const freeTimePerGiB = 500 * time.Millisecond

// AwaitEnded waits until this host has stopped its copy of a guest whose primary it was, so that a standby of the same
// name cannot be mistaken for that copy.
func (a *Agent) AwaitEnded(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, a.settleLimit(name))
	defer cancel()
	if err := a.awaitSettled(ctx, name, 1); err != nil {
		return err
	}
	// A QEMU that has died keeps its name and its memory until the kernel has freed that memory. The start of the
	// standby reports an error of libvirt, or a name that is still in use.
	_ = wait.Until(ctx, node.Pause, func() bool {
		info, err := a.node.Libvirt.Inspect(ctx, name)
		return err != nil || !info.ShuttingDown()
	})
	return nil
}

// settleLimit returns how long this host may need to end its copy of a guest.
func (a *Agent) settleLimit(name string) time.Duration {
	return settleTimeout + time.Duration(a.agreed().Protections[name].Memory>>30)*freeTimePerGiB
}

// awaitSettled waits until this host has acted on the state with the given index, and the guest is settled.
func (a *Agent) awaitSettled(ctx context.Context, name string, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, a.settleLimit(name))
	defer cancel()
	if wait.Until(ctx, 10*time.Millisecond, func() bool { return a.settled(name, index) }) != nil {
		return fmt.Errorf("%s is still cleaning up an earlier protection of %s; try again in a moment",
			a.node.Name, name)
	}
	return nil
}

func (a *Agent) settled(name string, index uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	job := a.guests[name]
	return a.told.Index >= index && !a.local.HasLeftover(name) && (job == nil || job.Over())
}
