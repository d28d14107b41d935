package virt

import (
	"bytes"
	"context"
	"os"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// DisabledLinks maps each tap of a guest to whether a user has set its link down (virsh domif-setlink).
func DisabledLinks(name string) map[string]bool {
	status, err := os.ReadFile(statusFile(name))
	if err != nil {
		return nil
	}
	return parseDisabledLinks(status)
}

// parseDisabledLinks parses only the interfaces, which are a small part of the file and follow each other.
func parseDisabledLinks(status []byte) map[string]bool {
	const endTag = "</interface>"
	devices := status[max(0, bytes.LastIndex(status, []byte("<devices>"))):] // Metadata comes before them.
	start, end := bytes.Index(devices, []byte("<interface ")), bytes.LastIndex(devices, []byte(endTag))
	down := map[string]bool{}
	if start < 0 || end < start {
		return down
	}
	if t, err := guestxml.ReadTree("<devices>" + string(devices[start:end]) + endTag + "</devices>"); err == nil {
		for _, nic := range t.SelectElements("interface") {
			down[TargetDev(nic)] = nic.FindElement("link[@state='down']") != nil
		}
	}
	return down
}

// ConnectedNICs returns the interfaces through which a running guest is meant to be reachable. It omits those whose
// link is down both now and in the guest's definition. Errors: ErrNoDomain.
func (h *Host) ConnectedNICs(ctx context.Context, name string) ([]NIC, error) {
	op := "list the interfaces of " + name
	return Bounded(ctx, op, func() ([]NIC, error) {
		return runOnDomain(h, name, op, alwaysRetry, func(d *libvirt.Domain) ([]NIC, error) {
			live, persistent, err := LiveAndPersistent(d)
			if err != nil {
				return nil, err
			}
			return slices.DeleteFunc(NICsOf(live), func(n NIC) bool {
				return linkIsDown(live, n.MAC) && linkIsDown(persistent, n.MAC)
			}), nil
		})
	})
}

func linkIsDown(d *libvirtxml.Domain, mac string) bool {
	return slices.ContainsFunc(guestxml.Devices(d).Interfaces, func(n libvirtxml.DomainInterface) bool {
		return n.MAC != nil && n.MAC.Address == mac && n.Link != nil && n.Link.State == "down"
	})
}
