package virt

import (
	"context"
	"time"

	"libvirt.org/go/libvirt"
)

// PingAgent returns nil if the guest's agent responds. Errors: ErrNoAgent.
func (h *Host) PingAgent(ctx context.Context, name string) error {
	_, err := callAgent(ctx, h, name, agentSlots, agentCallTimeout, func(d *libvirt.Domain) (struct{}, error) {
		return agentCommand[struct{}](d, agentReplyTimeout, `{"execute":"guest-ping"}`)
	})
	return err
}

// ProbeAgent gives the guest's agent the given time to respond, and then waits for libvirt's verdict. Unlike a deadline
// in ctx, this distinguishes an unresponsive agent from a slow libvirt. Errors: ErrNoAgent.
func (h *Host) ProbeAgent(ctx context.Context, name string, timeout time.Duration) error {
	_, err := callAgent(ctx, h, name, agentSlots, timeout+agentCallTimeout, func(d *libvirt.Domain) (struct{}, error) {
		// The checkpoints of a busy guest can outlast the retries of agentCommand.
		for deadline := time.Now().Add(timeout); ; {
			reply, err := agentCommand[struct{}](d, timeout, `{"execute":"guest-ping"}`)
			if !HasCode(err, libvirt.ERR_OPERATION_INVALID) || time.Now().After(deadline) {
				return reply, err
			}
		}
	})
	return err
}
