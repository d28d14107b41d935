package virt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"
)

// Frozen reports whether the guest's file systems are frozen. Errors: ErrNoAgent.
func (h *Host) Frozen(ctx context.Context, name string) (bool, error) {
	return callAgent(ctx, h, name, nil, 2*agentCallTimeout, isFrozen)
}

// PollFrozen is Frozen for a routine check, which waits for the calls to other guests' agents.
func (h *Host) PollFrozen(ctx context.Context, name string) (bool, error) {
	return callAgent(ctx, h, name, agentSlots, agentCallTimeout, isFrozen)
}

func isFrozen(d *libvirt.Domain) (bool, error) {
	status, err := agentCommand[string](d, agentReplyTimeout, `{"execute":"guest-fsfreeze-status"}`)
	return status == "frozen", err
}

// Freeze asks the guest's agent to flush and freeze the file systems, and returns their number. After an error they
// may still become frozen.
func (h *Host) Freeze(ctx context.Context, name string, timeout time.Duration) (int, error) {
	return callAgent(ctx, h, name, freezeSlots, timeout+agentCallTimeout, func(d *libvirt.Domain) (int, error) {
		start := time.Now()
		count, err := agentCommand[int](d, timeout, `{"execute":"guest-fsfreeze-freeze"}`)
		if errors.Is(err, ErrNoAgent) && time.Since(start) >= timeout {
			err = fmt.Errorf("the freeze did not finish within %v; see --freeze-timeout", timeout)
		}
		return count, err
	})
}

// Thaw ends a freeze, and returns the number of file systems that were frozen. The agent runs the guest's thaw hook
// each time, and may report an error although the file systems are thawed.
func (h *Host) Thaw(ctx context.Context, name string, timeout time.Duration) (int, error) {
	return callAgent(ctx, h, name, nil, timeout+agentCallTimeout, func(d *libvirt.Domain) (int, error) {
		return agentCommand[int](d, timeout, `{"execute":"guest-fsfreeze-thaw"}`)
	})
}
