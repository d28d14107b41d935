package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirtNetworks implements guestnet.Libvirt.
type libvirtNetworks struct{ host *virt.Host }

func (l libvirtNetworks) Bridge(ctx context.Context, network string) (string, error) {
	return preflight.BridgeOfNetwork(ctx, l.host, network)
}

func (l libvirtNetworks) NICs(ctx context.Context, guest string) ([]virt.NIC, error) {
	info, err := l.host.InspectCached(ctx, guest)
	if err != nil {
		return nil, err
	}
	return nicsInUse(info, virt.DisabledLinks(guest), hostnet.BridgeOf)
}

// nicsInUse omits the interfaces whose link the user has disabled, and those that a hook has moved to another bridge.
func nicsInUse(info virt.Info, disabled map[string]bool, bridgeOf func(tap string) string) ([]virt.NIC, error) {
	if info.PID == 0 { // Only a running guest has taps.
		return nil, fmt.Errorf("%s is not running", info.Name)
	}
	nics, err := info.NamedNICs()
	if err != nil {
		return nil, fmt.Errorf("read the interfaces of %s: %w", info.Name, err)
	}

	return slices.DeleteFunc(nics, func(n virt.NIC) bool {
		actual := bridgeOf(n.Tap)
		moved := !n.OpenVSwitch && actual != "" && actual != n.Bridge
		return disabled[n.Tap] || moved
	}), nil
}
