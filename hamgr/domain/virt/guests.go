package virt

import (
	"context"
	"errors"
	"math"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Guests are all of this host, also those that are off, but no standby.
func (h *Host) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return CollectDomains(ctx, h, 0, func(d *libvirt.Domain) (g apiv1.HostGuest, ok bool) {
		state, reason, err := d.GetState()
		if err != nil {
			return g, false
		}
		if pausedFromStart(state, reason) {
			if m, err := LiveMark(d); err != nil || m != nil && m.State == MarkWaiting {
				return g, false
			}
		}
		info, err := d.GetInfo()
		if err != nil {
			return g, false
		}
		name, nameErr := d.GetName()
		uuid, uuidErr := d.GetUUIDString()
		return apiv1.HostGuest{Domain: name, UUID: uuid, MemoryBytes: info.MaxMem << 10, Running: !endedStates[state]}, nameErr == nil && uuidErr == nil
	})
}

// Listed is what libvirt says of a domain without looking at it closely.
type Summary struct {
	UUID      string
	Active    bool // a QEMU is there: of a guest or of a standby
	Autostart bool
}

// List is all domains of this host, by name.
func (h *Host) List(ctx context.Context) (map[string]Summary, error) {
	return Query(ctx, h, "list the domains", func(c *libvirt.Connect) (map[string]Summary, error) {
		all, err := list(c, 0)
		if err != nil {
			return nil, err
		}
		auto, err := list(c, libvirt.CONNECT_LIST_DOMAINS_AUTOSTART)
		for name, d := range auto {
			d.Autostart = true
			all[name] = d
		}
		return all, err
	})
}

// inactiveID is the number of a domain that has no QEMU: -1.
const inactiveID = math.MaxUint32

// list asks libvirt once: these facts of a domain come with the list.
func list(c *libvirt.Connect, which libvirt.ConnectListAllDomainsFlags) (map[string]Summary, error) {
	out := map[string]Summary{}
	err := ForEachDomain(c, which, func(d *libvirt.Domain) error {
		name, err := d.GetName()
		uuid, uuidErr := d.GetUUIDString()
		id, _ := d.GetID()
		out[name] = Summary{UUID: uuid, Active: uint32(id) != inactiveID}
		return errors.Join(err, uuidErr)
	})
	return out, err
}

// SetAutostart says whether libvirt starts a domain with the host. Errors: ErrNoDomain.
func (h *Host) SetAutostart(ctx context.Context, name string, on bool) error {
	return h.WithDomain(ctx, name, "set autostart of", func(d *libvirt.Domain) error { return d.SetAutostart(on) })
}

var endedStates = map[libvirt.DomainState]bool{libvirt.DOMAIN_SHUTOFF: true, libvirt.DOMAIN_CRASHED: true}

func migrated(s libvirt.DomainState, reason int) bool {
	return s == libvirt.DOMAIN_RUNNING && reason == int(libvirt.DOMAIN_RUNNING_MIGRATED) ||
		s == libvirt.DOMAIN_PAUSED && reason == int(libvirt.DOMAIN_PAUSED_MIGRATION)
}

// Running are the names of the domains whose QEMU has a guest, paused or not; a standby
// that waits is none.
func (h *Host) Running(ctx context.Context) ([]string, error) {
	return CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		info, err := InspectDomain(d)
		return info.Name, err == nil && info.State != stateWaiting
	})
}

// Standbys are the names of the domains that wait for their state: this host has the replicas of these guests, which end with its hamgr.
func (h *Host) Standbys(ctx context.Context) ([]string, error) {
	return CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		name, nameErr := d.GetName()
		m, err := LiveMark(d)
		waits := m != nil && m.State == MarkWaiting
		return name, nameErr == nil && err == nil && waits && !m.Rehearsal
	})
}
