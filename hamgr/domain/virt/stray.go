package virt

import (
	"context"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// Stray is a guest that runs on this host outside hamgr's control. If it is a second copy of a protected guest, it must
// be isolated from the network.
type Stray struct {
	UUID    string
	devices []string // the host's network devices for its interfaces, including types that hamgr cannot protect
}

// Stray inspects a domain that hamgr has not started, or no longer manages. ok is false if the domain cannot be a
// second copy: it has stopped, it is still starting, it is a standby, or libvirt has migrated it here, which stops the
// guest on the source host. Errors: ErrNoDomain.
func (h *Host) Stray(ctx context.Context, name string) (s Stray, ok bool, err error) {
	err = h.withDomainUnlocked(ctx, name, "inspect", func(d *libvirt.Domain) error {
		state, err := stateOf(d)
		if err != nil || state.stopped() || state.pausedFor(libvirt.DOMAIN_PAUSED_STARTING_UP) || state.migrated() {
			return err
		}
		def, err := ParseDomain(d, 0)
		if err != nil {
			return err
		}
		s, ok = Stray{UUID: def.UUID}, !IsStandby(def)
		for _, n := range guestxml.Devices(def).Interfaces {
			if deviceName(n) != "" {
				s.devices = append(s.devices, deviceName(n))
			}
		}
		return nil
	})
	if HasCode(err, libvirt.ERR_NO_DOMAIN) { // A short-lived domain, such as a trial, has just disappeared.
		err = nil
	}
	return s, ok, err
}
