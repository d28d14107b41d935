package member

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/netcheck"
)

// Address returns the address at which the other nodes will reach this one. It must be a permanent address of this
// host. Names are not accepted, because DNS can be down during a failover. If no address is configured, the result is
// the source address of the route to node (host:port), or the host's only address if node is empty.
func Address(ctx context.Context, cfg config.Config, node string) (addr netip.Addr, err error) {
	switch {
	case cfg.Addr == "" && node == "":
		addr, err = netcheck.OnlyAddress()
	case cfg.Addr == "":
		addr, err = netcheck.AddressTo(ctx, node)
	default:
		if addr, err = netip.ParseAddr(cfg.Addr); err != nil || addr.IsUnspecified() || addr.IsMulticast() {
			return addr, apiv1.Failure(apiv1.CodeBadRequest, "pass an address, such as --addr 10.0.0.1",
				"%q is not the IP address of a host", cfg.Addr)
		}
		err = netcheck.CheckAddress(addr)
	}
	if err != nil {
		return addr, apiv1.Failure(apiv1.CodeBadRequest,
			"pass --addr with a permanent address of this host that the other hosts can reach", "%v", err)
	}
	return addr, nil
}

// SecondAddressAdvice suggests a second_addr for a new node at addr. It is empty if one is set, or none is suitable.
func SecondAddressAdvice(cfg config.Config, addr string) string {
	second, device := netcheck.SuggestSecond(addr)
	if cfg.Second != "" || second == "" {
		return ""
	}
	return fmt.Sprintf("If all nodes are on the network of %s, it can replace a failed management network:\n"+
		"  set second_addr: %s%s\n", device, second, config.InFile)
}
