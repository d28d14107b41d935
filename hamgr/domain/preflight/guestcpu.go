package preflight

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
)

// With host-passthrough, a guest's XML does not list its CPU features. Equal physical CPUs are not enough, because the
// features also depend on the host's kernel and on options of KVM, such as nested.

// guestCPU returns a <cpu> element with the features that this host gives such a guest, or "" if libvirt cannot tell.
func guestCPU(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (string, error) {
	return virt.Query(ctx, h, "get the CPU features of "+d.Name, func(c *libvirt.Connect) (string, error) {
		var caps libvirtxml.DomainCaps
		text, err := c.GetDomainCapabilities("", guestxml.Machine(d).Arch, "", d.Type, 0)
		if err == nil {
			err = caps.Unmarshal(text)
		}
		if err != nil || caps.CPU == nil {
			return "", err
		}
		for _, offered := range caps.CPU.Modes {
			if offered.Name != "host-model" || len(offered.Models) == 0 {
				continue
			}
			cpu := libvirtxml.DomainCPU{
				Model:    &libvirtxml.DomainCPUModel{Value: offered.Models[0].Name},
				Vendor:   offered.Vendor,
				Features: slices.Clone(d.CPU.Features),
			}
			for _, f := range offered.Features {
				isSet := func(own libvirtxml.DomainCPUFeature) bool { return own.Name == f.Name }
				if f.Name != "invtsc" && !slices.ContainsFunc(cpu.Features, isSet) { // invtsc must be requested.
					cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature(f))
				}
			}
			return guestxml.Text(guestxml.Build("cpu", cpu)), nil
		}
		return "", nil
	})
}

// checkRunningCPU is CheckCPU, and also compares the result of guestCPU if the guest's host has sent one.
func checkRunningCPU(c *libvirt.Connect, d *libvirtxml.Domain, hostCPU, features string) (finding.List, error) {
	if found, err := CheckCPU(c, d, hostCPU); err != nil || len(found) > 0 || hostCPU == "" || features == "" {
		return found, err
	}
	explicit := libvirtxml.Domain{Type: d.Type, OS: d.OS}
	if err := xml.Unmarshal([]byte(features), &explicit.CPU); err != nil {
		return nil, fmt.Errorf("parse the guest's CPU: %w", err)
	}
	return CheckCPU(c, &explicit, "")
}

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
