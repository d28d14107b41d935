package virt

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// isolatedAlias, followed by the guest's UUID, is the alias of each device that CutOff has taken down. Operators see it
// in "ip link", and a restarted hamgr finds the devices by it.
const isolatedAlias = "cut off by hamgr, see hamgr status: another copy of "

// CutOff isolates the guest by taking its network devices down. That lasts until Reconnect is called or the guest
// stops, even if this process exits. Devices that no longer exist are ignored.
func (s Stray) CutOff() error {
	var errs []error
	for _, name := range s.devices {
		if err := isolateDevice(name, isolatedAlias+s.UUID); err != nil {
			errs = append(errs, fmt.Errorf("isolate %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// isolateDevice gives a device the alias, and takes it down.
func isolateDevice(name, alias string) error {
	link, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	if err != nil {
		return err
	}

	if link.Attrs().Alias != alias {
		if err := netlink.LinkSetAlias(link, alias); err != nil {
			return err
		}
	}
	return netlink.LinkSetDown(link)
}

// IsolatedGuests returns the set of UUIDs of the guests that CutOff has isolated.
func IsolatedGuests() (map[string]bool, error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list the network devices: %w", err)
	}

	uuids := map[string]bool{}
	for _, link := range links {
		if uuid, ok := strings.CutPrefix(link.Attrs().Alias, isolatedAlias); ok {
			uuids[uuid] = true
		}
	}
	return uuids, nil
}

// Reconnect undoes CutOff for the guest with the given UUID.
func Reconnect(uuid string) error {
	links, err := rtnl.LinkList()
	if err != nil {
		return fmt.Errorf("list the network devices: %w", err)
	}

	var errs []error
	for _, link := range links {
		if link.Attrs().Alias != isolatedAlias+uuid {
			continue
		}
		if err := reconnectDevice(link); err != nil {
			errs = append(errs, fmt.Errorf("reconnect %s: %w", link.Attrs().Name, err))
		}
	}
	return errors.Join(errs...)
}

// reconnectDevice removes the alias last, so that a device that stays down is found again.
func reconnectDevice(link netlink.Link) error {
	if err := netlink.LinkSetUp(link); err != nil {
		return err
	}
	return netlink.LinkSetAlias(link, "")
}
