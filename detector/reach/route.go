package reach

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// deviceTo returns the local network device that the route to an address uses.
func deviceTo(to netip.Addr) (name string, mtu int, err error) {
	h, err := rtnl.Open()
	if err != nil {
		return "", 0, err
	}
	defer h.Close()
	routes, err := h.RouteGet(to.AsSlice())
	if err == nil && len(routes) == 0 {
		err = errors.New("not found")
	}
	if err != nil {
		return "", 0, fmt.Errorf("look up the route to %s: %w", to, err)
	}
	link, err := h.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return "", 0, fmt.Errorf("look up the device for %s: %w", to, err)
	}
	return link.Attrs().Name, min(link.Attrs().MTU, maxPacket), nil
}
