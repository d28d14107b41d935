package preflight

import (
	"context"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// OfferedCPU returns a <cpu> element with all that this host offers to guests of a domain type.
func OfferedCPU(ctx context.Context, h *virt.Host, domainType string) (string, error) {
	return guestCPU(ctx, h, &libvirtxml.Domain{Name: "this host", Type: domainType, CPU: &libvirtxml.DomainCPU{}})
}

// SharedCPU returns a <cpu> element with the migratable features that all results of OfferedCPU have.
func SharedCPU(ctx context.Context, h *virt.Host, domainType string, offered []string) (string, error) {
	return virt.Query(ctx, h, "compute a shared CPU model", func(c *libvirt.Connect) (string, error) {
		return c.BaselineHypervisorCPU("", "", "", domainType, offered, libvirt.CONNECT_BASELINE_CPU_MIGRATABLE)
	})
}
