package detour

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// One routing table leads to each peer's first address through its second address. Routing rules decide what uses it:
//
//   - always, the probes and trials of the second network;
//   - during a detour, hamgr's port, except for the probes of the first network;
//   - during a detour, the packet copies that have an ESP policy, because ESP takes the route of the packet inside it.
//
// Further rules discard unencrypted copies while the first network is down. A network manager may have removed its
// route, and the default route often leads to the second network.
//
// Each port has a rule for both directions, which also satisfies a strict rp_filter. All rules name hamgr's ports, so
// those that a killed daemon leaves behind affect no other traffic.
const (
	// tableBase plus hamgr's port is the number of the table. The package's removal script also knows it.
	tableBase = 7400_00000
	// rulePriority precedes the main table, and the rules that administrators and VPN clients usually add.
	rulePriority = 74
	// owner is the protocol of the routes and rules. systemd-networkd deletes foreign ones with any other protocol.
	owner = unix.RTPROT_KERNEL
	// maxRulePort is the highest port that the kernel accepts in a rule.
	maxRulePort = 65534
	// tunnelPrefix begins the names of the VXLAN devices of package bufferqdisc/input.
	tunnelPrefix = "hv"
)

// ErrRouted means that the second addresses are not on one link. A router would send packets to the first network.
var ErrRouted = errors.New("the second addresses are not in the same subnet")

// ErrSameInterface means that the two networks would fail together.
var ErrSameInterface = errors.New("addr and second_addr use the same interface")

// route is the way to a peer through the second network.
type route struct {
	to, via netip.Addr
	link    int
	device  string
	active  bool
	down    bool  // the first network does not reach the peer
	err     error // why there is none
}

// selector is the traffic that one rule matches. Zero values match everything.
type selector struct {
	to                  netip.Addr
	protocol            int
	source, destination netlink.RulePortRange
}

// action returns what the rule does. Only the rules for unencrypted copies match UDP without a destination port.
func (s selector) action() uint8 {
	if s.protocol == unix.IPPROTO_UDP && s.destination.Start == 0 {
		return unix.FR_ACT_UNREACHABLE
	}
	return unix.FR_ACT_TO_TBL
}

type routing struct {
	handle *rtnl.Handle
	own    netip.Addr
	port   uint16
}

func openRouting(own netip.Addr, port uint16) (*routing, error) {
	h, err := rtnl.Open()
	return &routing{h, own, port}, err
}

// Sweep removes the routes and rules that a killed daemon with this address and port has left behind.
func Sweep(own netip.Addr, port uint16) error {
	r, err := openRouting(own, port)
	if err != nil {
		return err
	}
	return r.close()
}

func (r *routing) close() error {
	defer r.handle.Close()
	return r.apply(nil)
}

func (r *routing) table() int { return tableBase + int(r.port) }

// find returns the route to a peer, without installing it.
func (r *routing) find(p Peer) route {
	found, err := r.handle.RouteGet(p.Second.AsSlice())
	if err != nil {
		return route{err: fmt.Errorf("look up the route to the second network: %w", err)}
	}
	if len(found) == 0 || found[0].Gw != nil || p.Second.Is4() != r.own.Is4() {
		return route{err: ErrRouted}
	}
	first, _ := r.handle.RouteGet(p.First.AsSlice()) // During an outage, there may be no route, or only the default one.
	if len(first) > 0 && first[0].Gw == nil && first[0].LinkIndex == found[0].LinkIndex {
		return route{err: ErrSameInterface}
	}
	link, err := r.handle.LinkByIndex(found[0].LinkIndex)
	if err != nil {
		return route{err: fmt.Errorf("look up the interface of the second network: %w", err)}
	}
	return route{to: p.First, via: p.Second, link: link.Attrs().Index, device: link.Attrs().Name}
}

// apply installs the routes and their rules, and removes all others of its table.
func (r *routing) apply(routes []route) error {
	return errors.Join(r.applyRoutes(routes), r.applyRules(r.selectors(routes)))
}

func (r *routing) applyRoutes(routes []route) error {
	installed, err := r.handle.RoutesIn(family(r.own), r.table())
	if err != nil {
		return fmt.Errorf("list routes: %w", err)
	}
	missing := slices.Clone(routes)
	for _, have := range installed {
		i := slices.IndexFunc(missing, func(want route) bool {
			return hostOf(have.Dst) == want.to && have.Gw.Equal(want.via.AsSlice()) && have.LinkIndex == want.link
		})
		if i >= 0 && have.Src.Equal(r.own.AsSlice()) {
			missing = slices.Delete(missing, i, i+1)
		} else if failure := r.handle.RouteDel(&netlink.Route{Dst: have.Dst, Table: have.Table}); failure != nil {
			err = fmt.Errorf("remove a route: %w", failure)
		}
	}
	for _, want := range missing {
		if failure := r.handle.RouteReplace(&netlink.Route{
			Dst: netlink.NewIPNet(want.to.AsSlice()), Gw: want.via.AsSlice(), Src: r.own.AsSlice(),
			LinkIndex: want.link, Table: r.table(), Protocol: owner,
		}); failure != nil {
			err = fmt.Errorf("add a route: %w", failure)
		}
	}
	return err
}

// selectors returns the traffic that has to use the routes.
func (r *routing) selectors(routes []route) map[selector]bool {
	all := map[selector]bool{}
	add := func(to netip.Addr, protocol int, port, otherFrom, otherTo uint16) {
		one, other := *netlink.NewRulePortRange(port, port), *netlink.NewRulePortRange(otherFrom, otherTo)
		all[selector{to, protocol, one, other}], all[selector{to, protocol, other, one}] = true, true
	}
	direct, routed := probePort(r.port, firstPath), probePort(r.port, secondPath)
	active := map[netip.Addr]bool{}
	for _, route := range routes {
		add(netip.Addr{}, unix.IPPROTO_TCP, r.port, routed, routed)
		add(netip.Addr{}, unix.IPPROTO_UDP, r.port, routed, routed)
		if route.active {
			active[route.to] = true
			add(route.to, unix.IPPROTO_TCP, r.port, 0, 0)
			add(route.to, unix.IPPROTO_UDP, r.port, 1, direct-1)
			add(route.to, unix.IPPROTO_UDP, r.port, direct+1, maxRulePort)
		}
	}
	if len(active) == 0 {
		return all
	}
	unencrypted := r.tunnelPorts()

	policies, _ := rtnl.XfrmPolicyList(family(r.own)) // A kernel without IPsec sends no encrypted copies.
	for _, p := range policies {
		ours := p.Dir == netlink.XFRM_DIR_OUT && len(p.Tmpls) > 0 && p.Tmpls[0].Reqid == rtnl.ESPRequestID
		if port := uint16(p.DstPort); ours && active[hostOf(p.Dst)] && port <= maxRulePort {
			add(hostOf(p.Dst), unix.IPPROTO_UDP, port, port, port)
		}
		if ours {
			delete(unencrypted, uint16(p.DstPort))
		}
	}
	discardCopies(all, routes, unencrypted)
	return all
}

// tunnelPorts returns the source ports of this host's packet copies.
func (r *routing) tunnelPorts() map[uint16]bool {
	ports := map[uint16]bool{}
	links, _ := r.handle.LinkList() // The next repair tries again.
	for _, link := range links {
		tunnel, ok := link.(*netlink.Vxlan)
		if ok && strings.HasPrefix(tunnel.Name, tunnelPrefix) && tunnel.Port <= maxRulePort {
			ports[uint16(tunnel.Port)] = true
		}
	}
	return ports
}

// discardCopies adds the selectors for copies from the given ports to peers that the first network does not reach.
func discardCopies(all map[selector]bool, routes []route, ports map[uint16]bool) {
	for _, route := range routes {
		for port := range ports {
			if route.down {
				all[selector{to: route.to, protocol: unix.IPPROTO_UDP, source: *netlink.NewRulePortRange(port, port)}] = true
			}
		}
	}
}

func (r *routing) applyRules(missing map[selector]bool) error {
	installed, err := r.handle.RulesFor(family(r.own), r.table())
	if err != nil {
		return fmt.Errorf("list routing rules: %w", err)
	}
	for _, have := range installed {
		s := selector{to: hostOf(have.Dst), protocol: have.IPProto}
		if have.Sport != nil {
			s.source = *have.Sport
		}
		if have.Dport != nil {
			s.destination = *have.Dport
		}
		if missing[s] {
			delete(missing, s)
		} else if failure := r.handle.Execute(r.ruleRequest(unix.RTM_DELRULE, s)); failure != nil {
			err = fmt.Errorf("remove a routing rule: %w", failure)
		}
	}
	for s := range missing {
		if failure := r.handle.Execute(r.ruleRequest(unix.RTM_NEWRULE, s)); failure != nil {
			err = fmt.Errorf("add a routing rule: %w", failure)
		}
	}
	return err
}

// ruleRequest builds the request itself, because package netlink writes four bytes for the one-byte IP protocol.
func (r *routing) ruleRequest(command int, s selector) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(command, unix.NLM_F_ACK)
	request.AddData(&nl.RtMsg{RtMsg: unix.RtMsg{
		Family: uint8(family(r.own)), Dst_len: uint8(s.to.BitLen()), Type: s.action(),
	}})
	add := func(kind int, value []byte) { request.AddData(nl.NewRtAttr(kind, value)) }
	add(unix.FRA_TABLE, nl.Uint32Attr(uint32(r.table())))
	add(unix.FRA_PRIORITY, nl.Uint32Attr(rulePriority))
	add(unix.FRA_PROTOCOL, []byte{owner})
	add(unix.FRA_IP_PROTO, []byte{byte(s.protocol)})
	if s.to.IsValid() {
		add(unix.FRA_DST, s.to.AsSlice())
		// This exempts forwarded packets. The probes' rules must lack it, because rp_filter looks at ports only while
		// some rule for ports is not limited to lo.
		add(unix.FRA_IIFNAME, nl.ZeroTerminated("lo"))
	}
	for kind, ports := range map[int]netlink.RulePortRange{
		unix.FRA_SPORT_RANGE: s.source, unix.FRA_DPORT_RANGE: s.destination,
	} {
		if ports.Start != 0 {
			add(kind, append(nl.Uint16Attr(ports.Start), nl.Uint16Attr(ports.End)...))
		}
	}
	return request
}

// dropQueued discards the packets that wait for the link-layer address of the next hop to an address. TCP does not
// retransmit a segment that is still queued in this host, so a failure here delays a connection by up to 3 s.
func (r *routing) dropQueued(to netip.Addr) {
	routes, _ := r.handle.RouteGet(to.AsSlice())
	var gateway net.IP
	if len(routes) > 0 {
		gateway = routes[0].Gw
	}
	neighbours, _ := rtnl.NeighList(0)
	for _, n := range neighbours {
		if n.State == netlink.NUD_INCOMPLETE && (n.IP.Equal(to.AsSlice()) || n.IP.Equal(gateway)) {
			_ = r.handle.NeighDel(&n)
		}
	}
}

func hostOf(network *net.IPNet) (addr netip.Addr) {
	if network != nil {
		addr, _ = netip.AddrFromSlice(network.IP)
	}
	return addr.Unmap()
}
