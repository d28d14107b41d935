package preflight

import (
	"context"
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// With host-passthrough, a guest's XML does not list its CPU features. Equal physical CPUs are not enough, because the
// features also depend on the host's kernel and on options of KVM, such as nested.

// guestCPU returns a <cpu> element with the features that this host gives a guest with host-passthrough, or "" if
// libvirt cannot tell.
func guestCPU(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (string, error) {
	return virt.Query(ctx, h, "get the CPU features of "+d.Name, func(c *libvirt.Connect) (string, error) {
		text, err := c.GetDomainCapabilities("", guestxml.Machine(d).Arch, "", d.Type, 0)
		if err != nil {
			return "", err
		}
		var caps libvirtxml.DomainCaps
		if err := caps.Unmarshal(text); err != nil {
			return "", fmt.Errorf("parse libvirt's domain capabilities: %w", err)
		}
		if caps.CPU == nil {
			return "", nil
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

// requiredCPU returns a <cpu> element that other hosts must support for a guest that runs here with KVM, or "" if
// libvirt cannot tell. This host evidently suits the guest, so the element omits whatever libvirt reports as missing
// here, such as a requested feature that QEMU has dropped. An identical host therefore always accepts it.
func requiredCPU(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (text string, err error) {
	text = guestxml.Text(guestxml.Build("cpu", d.CPU))
	if usesHostCPU(d) {
		text, err = guestCPU(ctx, h, d)
	}
	if err != nil || text == "" {
		return "", err
	}
	return virt.Query(ctx, h, "compare the CPU of "+d.Name, func(c *libvirt.Connect) (string, error) {
		var cpu libvirtxml.DomainCPU
		if err := xml.Unmarshal([]byte(text), &cpu); err != nil {
			return "", fmt.Errorf("parse the guest's CPU: %w", err)
		}
		for { // Each round disables a feature, or ends the comparisons.
			problem, err := compareCPU(c, d, cpu)
			if err != nil {
				return "", err
			}
			if problem == "" {
				return guestxml.Text(guestxml.Build("cpu", cpu)), nil
			}
			if !disableMentioned(cpu.Features, problem) {
				cpu.Check = "none" // libvirt still verifies the features when it starts the standby.
			}
		}
	})
}

// featureName matches the words of a message from libvirt, in any language, that could be CPU features.
var featureName = regexp.MustCompile(`[\w.-]+`)

// disableMentioned disables the features that a message mentions, and reports whether it has changed one.
func disableMentioned(features []libvirtxml.DomainCPUFeature, message string) (changed bool) {
	words := featureName.FindAllString(message, -1)
	for i, f := range features {
		if f.Policy != "disable" && slices.Contains(words, f.Name) {
			features[i].Policy, changed = "disable", true
		}
	}
	return changed
}

// HostCPU returns libvirt's XML description of this host's CPU.
func HostCPU(ctx context.Context, h *virt.Host) (string, error) {
	return virt.Query(ctx, h, "get the host's CPU model", func(c *libvirt.Connect) (string, error) {
		caps, err := virt.Capabilities(c)
		if err != nil {
			return "", err
		}
		cpu, err := xml.Marshal(caps.Host.CPU)
		return string(cpu), err
	})
}
