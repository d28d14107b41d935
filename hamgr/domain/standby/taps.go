package standby

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A standby's taps need names before libvirt creates them, so that they can be muted as soon as they appear.

// nameTaps derives the names of the taps from the domain's UUID. The UUID is hashed because the kernel limits a name to
// 15 characters. An interface whose index is in keep gets that name instead.
func nameTaps(t guestxml.Tree, keep map[int]string) {
	h := fnv.New32a()
	_, _ = io.WriteString(h, t.SelectElement("uuid").NotNil().Text())
	for i, n := range t.Devices("interface") {
		name, kept := keep[i]
		if !kept {
			name = fmt.Sprintf("%s%08x%d", hostnet.TapPrefix, h.Sum32(), i)
		}
		virt.SetTapName(n, name)
	}
}

// freeTapNames returns the names that a guest's owner has chosen for its taps, by the index of the interface. Firewall
// rules and monitoring may depend on them. It omits a name that a device on this host has, or that another domain here
// needs in order to start. A trial takes no names.
func freeTapNames(ctx context.Context, h *virt.Host, spec Spec) (map[int]string, error) {
	guest, err := virt.ParseUserXML(spec.XML)
	if err != nil || spec.trial {
		return nil, err
	}

	chosen := map[int]string{}
	for i, nic := range guestxml.Devices(guest).Interfaces {
		if nic.Target == nil || nic.Target.Dev == "" {
			continue
		}
		if _, err := netlink.LinkByName(nic.Target.Dev); errors.As(err, &netlink.LinkNotFoundError{}) {
			chosen[i] = nic.Target.Dev
		}
	}
	if len(chosen) == 0 {
		return nil, nil
	}

	return virt.Query(ctx, h, "list the names of taps", func(c *libvirt.Connect) (map[int]string, error) {
		return chosen, virt.ForEachDomain(c, libvirt.CONNECT_LIST_DOMAINS_PERSISTENT, func(d *libvirt.Domain) error {
			other, err := virt.ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE)
			if err != nil { // The domain may need any of the names.
				clear(chosen)
			} else if other.UUID != guest.UUID {
				for _, nic := range guestxml.Devices(other).Interfaces {
					maps.DeleteFunc(chosen, func(_ int, name string) bool {
						return nic.Target != nil && nic.Target.Dev == name
					})
				}
			}
			return nil
		})
	})
}
