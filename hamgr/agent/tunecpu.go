package agent

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A guest with its host's CPU model can only fail over to a host with the same features, and a microcode update can
// change those. hamgr tune therefore offers a named model that all hosts support.

// tuneCPU finds the shared model for a guest whose CPU depends on its host. With apply, it changes the definition.
func (a *Agent) tuneCPU(ctx context.Context, name string, apply bool) (apiv1.Tuning, error) {
	host, result := a.node.Libvirt, apiv1.Tuning{Domain: name, Node: a.node.Name, Changes: []apiv1.Change{}}
	text, t, err := host.ReadDefinition(ctx, name)
	if err != nil || !t.CPUFollowsHost() {
		return result, err
	}
	shared, err := a.sharedCPU(ctx, t.SelectAttrValue("type", ""))
	if err != nil {
		return result, err
	}

	model, change := t.UseCPU(shared)
	result.SharedCPU = model
	if !apply {
		return result, nil
	}

	switch err := standby.TryTuned(ctx, host, t.String()); {
	case err != nil && ctx.Err() != nil: // A timeout says nothing about the model.
		return result, fmt.Errorf("the CPU model %s could not be tested; try again when the host is less busy: %w",
			model, err)
	case err != nil:
		return result, fmt.Errorf("QEMU does not start with the CPU model %s: %w", model, err)
	}
	result.Changes, result.Done, result.Running = append(result.Changes, change), true, virt.QEMUPID(name) != 0
	return result, host.Redefine(ctx, name, text, t.String())
}
