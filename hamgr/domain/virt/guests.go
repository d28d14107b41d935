package virt

import (
	"context"
	"math"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// This file lists the domains of a host. A standby is a paused QEMU that hamgr keeps ready to take over a guest from
// another host. libvirt lists it like any other domain, but a Mark in its metadata identifies it. A rehearsal is a
// similar, isolated copy that tests a failover.

// RehearsalName is the name of a rehearsal in libvirt.
const RehearsalName = "hamgr-rehearsal"

// Guests lists the guests of this host, including those that are off. It omits standbys, rehearsals and stand-ins.
func (h *Host) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return CollectDomains(ctx, h, 0, func(d *libvirt.Domain) (g apiv1.HostGuest, ok bool) {
		state, err := stateOf(d)
		if err != nil {
			return g, false
		}
		name, err := d.GetName()
		if err != nil || StandsInFor(name) != "" {
			return g, false
		}
		if state.mayBeStandby() || name == RehearsalName { // A rehearsal runs, but keeps the mark of a standby.
			if m, err := LiveMark(d); err != nil || m.isWaiting() {
				return g, false
			}
		}

		info, err := d.GetInfo()
		if err != nil {
			return g, false
		}
		uuid, err := d.GetUUIDString()
		if err != nil {
			return g, false
		}
		g = apiv1.HostGuest{Domain: name, UUID: uuid, MemoryBytes: info.MaxMem << 10, Running: !state.stopped()}
		g.Snapshots, _ = d.SnapshotNum(0) // The number is only used for a warning.
		if autostart, err := d.GetAutostart(); err == nil {
			g.Autostart = &autostart
		}
		return g, true
	})
}

// Running returns the names of the active domains, including paused ones. It omits waiting standbys and stand-ins.
func (h *Host) Running(ctx context.Context) ([]string, error) {
	return CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		info, err := InspectDomain(d)
		return info.Name, err == nil && info.State != stateWaiting && StandsInFor(info.Name) == ""
	})
}

// Standbys returns the names of the waiting standbys, without rehearsals. These are the guests whose replicas would be
// lost if hamgr stopped on this host.
func (h *Host) Standbys(ctx context.Context) ([]string, error) {
	return CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		name, err := d.GetName()
		if err != nil {
			return "", false
		}
		m, err := LiveMark(d)
		return name, err == nil && m.isWaiting() && !m.Rehearsal
	})
}

// Summary is the information about a domain that comes with libvirt's list of domains.
type Summary struct {
	UUID      string
	Active    bool // the domain has a QEMU, as a guest or as a standby
	Autostart bool
}

// List returns all domains of this host, by name. It makes two calls to libvirtd, however many domains there are.
func (h *Host) List(ctx context.Context) (map[string]Summary, error) {
	const inactiveID = math.MaxUint32 // libvirt's -1
	return Query(ctx, h, "list the domains", func(c *libvirt.Connect) (map[string]Summary, error) {
		all := map[string]Summary{}
		add := func(filter libvirt.ConnectListAllDomainsFlags, autostart bool) error {
			return ForEachDomain(c, filter, func(d *libvirt.Domain) error {
				name, err := d.GetName()
				if err != nil {
					return err
				}
				uuid, err := d.GetUUIDString()
				if err != nil {
					return err
				}
				id, _ := d.GetID() // An inactive domain has no ID.
				all[name] = Summary{UUID: uuid, Active: uint32(id) != inactiveID, Autostart: autostart}
				return nil
			})
		}
		if err := add(0, false); err != nil {
			return nil, err
		}
		return all, add(libvirt.CONNECT_LIST_DOMAINS_AUTOSTART, true)
	})
}
