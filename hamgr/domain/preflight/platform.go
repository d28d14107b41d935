package preflight

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// RunsOn describes the QEMU and the CPU under a guest, for the destination of a live migration.
type RunsOn struct {
	QEMUVersion string `json:"qemu_version"`
	HostCPU     string `json:"host_cpu,omitempty"`  // the result of HostCPU, if the guest uses its host's CPU model
	GuestCPU    string `json:"guest_cpu,omitempty"` // the XML of the CPU that the guest requires, with KVM

	// Blocks are the guest's RAM blocks. Only the request for a live migration has them, and not from a host at level 14.
	Blocks []apiv1.Block `json:"blocks,omitempty"`
}

// Platform returns the RunsOn of a guest that runs on this host.
func Platform(ctx context.Context, h *virt.Host, i virt.Info) (on RunsOn, err error) {
	on.QEMUVersion = i.QEMUVersion
	if usesHostCPU(i.Domain) {
		if on.HostCPU, err = HostCPU(ctx, h); err != nil {
			return on, err
		}
	}
	if i.Domain.Type == "kvm" && i.Domain.CPU != nil {
		on.GuestCPU, err = requiredCPU(ctx, h, i.Domain)
	}
	return on, err
}
