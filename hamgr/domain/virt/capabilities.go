package virt

import (
	"fmt"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

func Capabilities(c *libvirt.Connect) (caps libvirtxml.Caps, err error) {
	text, err := c.GetCapabilities()
	if err == nil {
		err = caps.Unmarshal(text)
	}
	if err != nil {
		err = fmt.Errorf("libvirt's capabilities: %w", err)
	}
	return caps, err
}

// FindEmulator is the program that libvirt runs for guests of a kind and a machine type, or path if it can run
// them. Errors: libvirt's ERR_INVALID_ARG if there is none.
func FindEmulator(c *libvirt.Connect, path, arch, machine, kind string) (string, error) {
	text, err := c.GetDomainCapabilities(path, arch, machine, kind, 0)
	if err != nil {
		return "", fmt.Errorf("libvirt has no emulator for guests of type %s: %w", kind, err)
	}
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return "", fmt.Errorf("libvirt's capabilities: %w", err)
	}
	return caps.Path, nil
}
