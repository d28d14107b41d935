package serve

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/detour"
)

// This file connects package detour, which uses the second network while the management network fails, to a node.

// whyNoDetours returns the reason why a configuration rules out detours, or nil.
func whyNoDetours(cfg config.Config) error {
	switch first, _ := netip.ParseAddr(cfg.Addr); {
	case cfg.Second == "":
		return errors.New("second_addr is not set")
	case !cfg.SecondPathFallback:
		return errors.New("second_path_fallback is off")
	case first.IsLoopback():
		return errors.New("addr is a loopback address")
	}
	return nil
}

// openDetours prepares the detours, and returns the function that removes them. If they cannot work, the node runs
// without them, and hamgr check reports why.
func (n *Node) openDetours(own *addressKeeper) (closeDetours func()) {
	cfg := n.Config
	warn := func(err error) {
		if err != nil {
			n.Log.Warn("cannot remove the routing rules for the second network", "err", err)
		}
	}
	if !own.addr.IsLoopback() {
		warn(detour.Sweep(own.addr, uint16(cfg.Port)))
	}
	err := whyNoDetours(cfg)
	if err == nil {
		second, _ := netip.ParseAddr(cfg.Second) // The configuration has been validated.
		n.Network.Detour, err = detour.Open(detour.Config{
			First: own.addr, Second: second, Port: uint16(cfg.Port), Key: n.Endpoint.Identity.Heartbeats,
			Interval: cfg.Heartbeat.Interval, Log: n.Log, KeepAddress: own.holdForDetour,
		})
	}
	if err != nil {
		n.Network.NoDetour = err.Error()
		return func() {}
	}
	return func() { warn(n.Network.Detour.Close()) }
}

// followDetourPeers keeps the peers of the detours current until ctx ends. A node that starts while the management
// network is down has no leader, and takes them from the end of its own log.
func (n *Node) followDetourPeers(ctx context.Context) error {
	changed, stop := n.cluster.Watch()
	defer stop()
	for {
		var retry <-chan time.Time
		if s := n.cluster.LastKnown(); len(s.Nodes) > 0 {
			n.Network.Detour.SetPeers(detourPeers(n.Config.Node, s))
		} else {
			retry = time.After(time.Second)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}

// detourPeers returns the other nodes that have a second address. Guests depend on the paths between their two hosts,
// from those to the managers, and between the managers.
func detourPeers(self string, s core.State) (peers []detour.Peer) {
	busy, partners := s.Busy(), map[string]bool{}
	for _, p := range s.Protections {
		if p.Primary == self || p.Backup == self {
			partners[p.Primary], partners[p.Backup] = true, true
		}
	}
	needs := func(node, manager string) bool {
		return s.Managers[manager] != "" && (busy[node] || s.Managers[node] != "" && len(busy) > 0)
	}
	for name, other := range s.Nodes {
		first, err := netip.ParseAddr(other.Addr)
		second, noSecond := netip.ParseAddr(other.Second)
		if name != self && errors.Join(err, noSecond) == nil {
			needed := partners[name] || needs(self, name) || needs(name, self)
			peers = append(peers, detour.Peer{Name: name, First: first, Second: second, Idle: !needed})
		}
	}
	return peers
}

// peerNetworks implements api.Server.PeerNetworks.
func (n *Node) peerNetworks() map[string]api.PeerNetworks {
	all := map[string]api.PeerNetworks{}
	for name, s := range n.Network.Detour.Status() {
		if s.First || s.Second || s.Defect != "" { // Otherwise the peer is down or does not answer probes, and the networks are unknown.
			all[name] = api.PeerNetworks{First: s.First, Second: s.Obstacle == nil, Detoured: s.Active}
		}
	}
	return all
}

// holdForDetour keeps the node's address usable, however the host may have lost it. Any goroutine may call it.
func (a *addressKeeper) holdForDetour() {
	if a.holdWithoutCarrier() {
		return
	}
	if err := a.sharedPlace.Load().HoldLost(a.addr, !a.lossHandled.Load()); err != nil {
		a.log.Debug("cannot keep the address for the second network", "addr", a.addr, "err", err)
	}
}

// holdWithoutCarrier keeps the node's address usable for detours while its interface has no carrier, and reports
// whether it has done so. Any goroutine may call it.
func (a *addressKeeper) holdWithoutCarrier() bool {
	place := a.sharedPlace.Load()
	if !a.detours || place == nil {
		return false
	}
	held, err := place.HoldWithoutCarrier(a.addr)
	if err != nil {
		a.log.Debug("cannot keep the address for the second network", "addr", a.addr, "err", err)
	}
	return held
}
