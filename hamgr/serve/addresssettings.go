package serve

import (
	"context"
	"fmt"
	"maps"
	"net/netip"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// useCertificateAddress replaces the configured address with the one in the node's certificate, which is where the
// other nodes expect it. If the two differ, it returns a warning for the user.
func useCertificateAddress(cfg *config.Config, id *identity.Identity) (problem string) {
	if id.CheckAddr(cfg.Addr) == nil || id.Addr() == "" {
		return ""
	}
	problem = fmt.Sprintf("its settings contain the address %s, but hamgr uses %s, at which the cluster knows it; "+
		"remove addr from the settings and use hamgr node set-address", cfg.Addr, id.Addr())
	cfg.Addr = id.Addr()
	if cfg.Managers[cfg.Node] != "" {
		cfg.Managers = maps.Clone(cfg.Managers)
		cfg.Managers[cfg.Node] = cfg.Addr
	}
	return problem
}

// awaitSecond waits up to addressGrace for the node's second address, if one is configured. If the host does not get
// it, the result is a warning for the user.
func awaitSecond(ctx context.Context, second string) (problem string) {
	addr, err := netip.ParseAddr(second)
	usable := func() bool { return transport.Usable(addr) == nil }
	if err != nil || wait.Within(ctx, addressGrace, addressInterval, usable) || ctx.Err() != nil {
		return ""
	}
	return fmt.Sprintf("this host does not have its second_addr %s: correct that, and restart hamgr", second)
}
