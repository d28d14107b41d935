package agent

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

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
