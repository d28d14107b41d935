package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A guest with its host's CPU model can only fail over to a host with the same features, and a microcode update can
// change those. hamgr tune therefore offers a named model that all hosts support.

// cpuModelTimeout limits the questions to all hosts together.
const cpuModelTimeout = 5 * time.Second

// CPUModel returns a <cpu> element with all that this host offers to guests of a domain type.
func (a *Agent) CPUModel(ctx context.Context, domainType string) (string, error) {
	if err := a.up(ctx); err != nil {
		return "", err
	}
	return preflight.OfferedCPU(ctx, a.node.Libvirt, domainType)
}

// sharedCPU fails unless every host responds, because a missing one may have the oldest CPU.
func (a *Agent) sharedCPU(ctx context.Context, domainType string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cpuModelTimeout)
	defer cancel()
	s := a.node.Cluster.State()
	var offered []string
	for _, name := range s.Hosts() {
		cpu, err := a.node.Host(s.Nodes[name]).CPUModel(ctx, domainType)
		if err != nil {
			return "", apiv1.Failure(apiv1.CodeFailed, "all hosts must be up, and run this version of hamgr",
				"the CPU model of %s is unknown: %v", name, err)
		}
		offered = append(offered, cpu)
	}
	return preflight.SharedCPU(ctx, a.node.Libvirt, domainType, offered)
}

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

	if err := standby.TryTuned(ctx, host, t.String()); err != nil {
		return result, fmt.Errorf("QEMU does not start with the CPU model %s: %w", model, err)
	}
	result.Changes, result.Done, result.Running = append(result.Changes, change), true, virt.QEMUPID(name) != 0
	return result, host.Redefine(ctx, name, text, t.String())
}
