package serve

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/detector"
)

// routeToPeers adds direct routes to unreachable nodes that are on the same link but in another subnet, and renews the
// routes that it added before. It does so at most once per renewInterval.
func (a *addressKeeper) routeToPeers(ctx context.Context, unreachable []netip.Addr) {
	if a.kept || time.Since(a.lastSearch) < renewInterval {
		return
	}
	a.lastSearch = time.Now()
	for _, peer := range slices.AppendSeq(unreachable, maps.Keys(a.onLinkPeers)) {
		ok, err := a.place.RouteToPeer(ctx, a.addr, peer)
		if err != nil && ctx.Err() == nil {
			a.log.Warn("failed to set up a route to another node", "addr", peer, "err", err)
		}
		delete(a.onLinkPeers, peer)
		if ok {
			a.onLinkPeers[peer] = true
		}
	}
}

// addresses returns the addresses of all nodes, and of those from which this node receives no heartbeats.
func (n *Node) addresses() (all, unreachable []netip.Addr) {
	settings, down := n.known(), map[string]string{}
	for _, nodes := range []map[string]string{settings.Managers, settings.Others} {
		for name, addr := range nodes {
			if name != n.Config.Node && n.detector.Status()[name].State != detector.Alive {
				down[name] = addr
			}
		}
	}
	return parseAddresses(settings.Managers, settings.Others), parseAddresses(down)
}

// parseAddresses parses the values of maps from node names to addresses, and skips those that are not IP addresses.
func parseAddresses(all ...map[string]string) (list []netip.Addr) {
	for _, nodes := range all {
		for _, text := range nodes {
			if a, err := netip.ParseAddr(text); err == nil {
				list = append(list, a)
			}
		}
	}
	return list
}
