package domain

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"
)

// Guests are all of this host, also those that are off, but no standby.
func (h *Host) Guests(ctx context.Context) ([]client.HostGuest, error) {
	return gather(ctx, h, 0, func(d *libvirt.Domain) (g client.HostGuest, ok bool) {
		state, reason, err := d.GetState()
		if err != nil {
			return g, false
		}
		if pausedFromStart(state, reason) {
			if m, err := liveMark(d); err != nil || m != nil && m.State == markWaiting {
				return g, false
			}
		}
		info, err := d.GetInfo()
		if err != nil {
			return g, false
		}
		name, nameErr := d.GetName()
		uuid, uuidErr := d.GetUUIDString()
		return client.HostGuest{Domain: name, UUID: uuid, MemoryBytes: info.MaxMem << 10, Running: !endedStates[state]}, nameErr == nil && uuidErr == nil
	})
}

// Listed is what libvirt says of a domain without looking at it closely.
type Listed struct {
	UUID      string
	Active    bool // a QEMU is there: of a guest or of a standby
	Autostart bool
}

// List is all domains of this host, by name.
func (h *Host) List(ctx context.Context) (map[string]Listed, error) {
	return look(ctx, h, "list the domains", func(c *libvirt.Connect) (map[string]Listed, error) {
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
func list(c *libvirt.Connect, which libvirt.ConnectListAllDomainsFlags) (map[string]Listed, error) {
	out := map[string]Listed{}
	err := each(c, which, func(d *libvirt.Domain) error {
		name, err := d.GetName()
		uuid, uuidErr := d.GetUUIDString()
		id, _ := d.GetID()
		out[name] = Listed{UUID: uuid, Active: uint32(id) != inactiveID}
		return errors.Join(err, uuidErr)
	})
	return out, err
}

// SetAutostart says whether libvirt starts a domain with the host. Errors: ErrNoDomain.
func (h *Host) SetAutostart(ctx context.Context, name string, on bool) error {
	return h.on(ctx, name, "set autostart of", func(d *libvirt.Domain) error { return d.SetAutostart(on) })
}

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
		def, err := definition(d, 0)
		if err != nil {
			return err
		}
		s, ok = Stray{UUID: def.UUID}, !isStandby(def)
		for _, n := range guestxml.Devices(def).Interfaces {
			if n.Target != nil && n.Target.Dev != "" {
				s.devices = append(s.devices, n.Target.Dev)
			}
		}
		return nil
	})
	if hasCode(err, libvirt.ERR_NO_DOMAIN) { // it has ended meanwhile, as a trial does
		err = nil
	}
	return s, ok, err
}

var endedStates = map[libvirt.DomainState]bool{libvirt.DOMAIN_SHUTOFF: true, libvirt.DOMAIN_CRASHED: true}

func migrated(s libvirt.DomainState, reason int) bool {
	return s == libvirt.DOMAIN_RUNNING && reason == int(libvirt.DOMAIN_RUNNING_MIGRATED) ||
		s == libvirt.DOMAIN_PAUSED && reason == int(libvirt.DOMAIN_PAUSED_MIGRATION)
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

// CutOffs are the UUIDs of the guests that are cut off.
func CutOffs() (map[string]bool, error) {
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
