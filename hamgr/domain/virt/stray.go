package virt

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Stray is a guest that runs here without hamgr.
type Stray struct {
	UUID    string
	devices []string // all devices of this host through which it has a network, also those that a protected guest cannot have
}

// Stray looks at a domain that is active and that hamgr has not started, or has let go; ok is false
// for a standby, and for one that has ended. It is false, too, for a guest that libvirt has migrated
// here: that is no copy, its old host stops it first. Errors: ErrNoDomain.
func (h *Host) Stray(ctx context.Context, name string) (s Stray, ok bool, err error) {
	err = h.beside(ctx, name, "inspect", func(d *libvirt.Domain) error {
		state, reason, err := d.GetState()
		startingUp := state == libvirt.DOMAIN_PAUSED && reason == int(libvirt.DOMAIN_PAUSED_STARTING_UP) // it cannot speak yet
		if err != nil || endedStates[state] || startingUp || migrated(state, reason) {
			return err
		}
		def, err := ParseDomain(d, 0)
		if err != nil {
			return err
		}
		s, ok = Stray{UUID: def.UUID}, !IsStandby(def)
		for _, n := range guestxml.Devices(def).Interfaces {
			if n.Target != nil && n.Target.Dev != "" {
				s.devices = append(s.devices, n.Target.Dev)
			}
		}
		return nil
	})
	if HasCode(err, libvirt.ERR_NO_DOMAIN) { // it has ended meanwhile, as a trial does
		err = nil
	}
	return s, ok, err
}

// cutOff begins the alias of a device that CutOff has taken down; the guest's UUID follows. People see
// it in ip link, and a later process finds it.
const cutOff = "cut off by hamgr, see hamgr status: another copy of "

// CutOff takes the guest off the network, in both directions, until Reconnect or its end, whatever
// becomes of this process. A device that is gone is no error.
func (s Stray) CutOff() error {
	var errs []error
	for _, name := range s.devices {
		link, err := netlink.LinkByName(name)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			continue
		}
		if err == nil && link.Attrs().Alias != cutOff+s.UUID {
			err = netlink.LinkSetAlias(link, cutOff+s.UUID)
		}
		if err == nil {
			err = netlink.LinkSetDown(link)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("isolate %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// IsolatedGuests are the UUIDs of the guests that are cut off.
func IsolatedGuests() (map[string]bool, error) {
	links, err := rtnl.LinkList()
	out := map[string]bool{}
	for _, l := range links {
		if uuid, ok := strings.CutPrefix(l.Attrs().Alias, cutOff); ok {
			out[uuid] = true
		}
	}
	return out, err
}

// Reconnect gives a guest that was cut off its network back.
func Reconnect(uuid string) error {
	links, err := rtnl.LinkList()
	if err != nil {
		return err
	}
	var errs []error
	for _, l := range links {
		if l.Attrs().Alias != cutOff+uuid {
			continue
		}
		err := netlink.LinkSetUp(l)
		if err == nil {
			err = netlink.LinkSetAlias(l, "")
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
