package virt

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// Capabilities returns libvirt's description of the host, as virsh capabilities prints it.
func Capabilities(c *libvirt.Connect) (caps libvirtxml.Caps, err error) {
	text, err := c.GetCapabilities()
	if err != nil {
		return caps, fmt.Errorf("read libvirt's capabilities: %w", withoutCodes(err))
	}
	if err := caps.Unmarshal(text); err != nil {
		return caps, fmt.Errorf("parse libvirt's capabilities: %w", err)
	}
	return caps, nil
}

// Version returns the version of libvirt's daemon, as major*1000000 + minor*1000 + release.
func (h *Host) Version(ctx context.Context) (uint32, error) {
	return Query(ctx, h, "get libvirt's version", (*libvirt.Connect).GetLibVersion)
}

// Emulator returns the path of libvirt's default QEMU for the host's architecture, with or without KVM.
func (h *Host) Emulator(ctx context.Context, kvm bool) (string, error) {
	domainType := "qemu"
	if kvm {
		domainType = "kvm"
	}
	return Query(ctx, h, "get the emulator", func(c *libvirt.Connect) (string, error) {
		const anyPath, hostArch, defaultMachine = "", "", ""
		return FindEmulator(c, anyPath, hostArch, defaultMachine, domainType)
	})
}

// FindEmulator returns the path of a QEMU that supports the architecture, machine type and domain type. If path is set,
// only that program is considered. An empty argument selects libvirt's default. If there is no such QEMU, the error has
// the code ERR_INVALID_ARG.
func FindEmulator(c *libvirt.Connect, path, arch, machine, domainType string) (string, error) {
	text, err := c.GetDomainCapabilities(path, arch, machine, domainType, 0)
	if err != nil {
		return "", fmt.Errorf("libvirt has no emulator for guests of type %s: %w", domainType, withoutCodes(err))
	}
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return "", fmt.Errorf("parse libvirt's domain capabilities: %w", err)
	}
	return caps.Path, nil
}
