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
//   - during a detour, hamgr's port, except for the probes and trials of the first network;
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
	// rulePriority is the priority of the rules, unless another rule would precede them.
	rulePriority = 74
	// priorityFloor is the priority from which the rules move no further ahead.
	priorityFloor = 32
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

// ErrOverruled accompanies another obstacle that it may explain.
var ErrOverruled = errors.New("a routing rule precedes those of hamgr")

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
	second netip.Addr
	port   uint16

	overruled string // describes a rule that the last apply could not precede
}

func openRouting(own netip.Addr, port uint16) (*routing, error) {
	h, err := rtnl.Open()
	return &routing{handle: h, own: own, port: port}, err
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
	addresses, err := r.handle.AddrList(nil, family(r.own))
	if err != nil {
		return route{err: fmt.Errorf("list addresses: %w", err)}
	}
	index, err := r.linkTo(p.Second, addresses)
	if err != nil {
		return route{err: err}
	}
	if slices.ContainsFunc(addresses, func(a netlink.Addr) bool { return a.LinkIndex == index && hostOf(a.IPNet) == r.own }) {
		return route{err: ErrSameInterface}
	}
	link, err := r.handle.LinkByIndex(index)
	if err != nil {
		return route{err: fmt.Errorf("look up the interface of the second network: %w", err)}
	}
	return route{to: p.First, via: p.Second, link: link.Attrs().Index, device: link.Attrs().Name}
}

// linkTo returns the index of the interface that leads to a peer's second address. If routing leads away from the
// subnet that both second addresses share, for example into a VPN, the interface of that subnet is used regardless.
func (r *routing) linkTo(second netip.Addr, addresses []netlink.Addr) (int, error) {
	var attached []int
	for _, a := range addresses {
		if hostOf(a.IPNet) == r.second && a.Contains(second.AsSlice()) {
			attached = append(attached, a.LinkIndex)
		}
	}
	found, err := r.handle.RouteGet(second.AsSlice())
	switch {
	case len(attached) > 0 && (len(found) == 0 || !slices.Contains(attached, found[0].LinkIndex)):
		return attached[0], nil
	case err != nil:
		return 0, fmt.Errorf("look up the route to the second network: %w", err)
	case len(found) == 0 || found[0].Gw != nil || second.Is4() != r.own.Is4():
		return 0, ErrRouted
	}
	return found[0].LinkIndex, nil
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
			LinkIndex: want.link, Table: r.table(), Protocol: owner, Flags: int(netlink.FLAG_ONLINK),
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
			add(route.to, unix.IPPROTO_UDP, r.port, 1, direct-1)
			add(route.to, unix.IPPROTO_UDP, r.port, direct+1, maxRulePort)
			if route.down { // There are no trials to exempt, and a range would miss the sockets that have no port yet.
				add(route.to, unix.IPPROTO_TCP, r.port, 0, 0)
			} else {
				add(route.to, unix.IPPROTO_TCP, r.port, 1, direct-1)
				add(route.to, unix.IPPROTO_TCP, r.port, direct+1, maxRulePort)
			}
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

// applyRules adds rules before it removes any, so that a change never interrupts a detour.
func (r *routing) applyRules(missing map[selector]bool) error {
	installed, err := r.handle.Rules(family(r.own))
	if err != nil {
		return fmt.Errorf("list routing rules: %w", err)
	}
	var priority int
	priority, r.overruled = choosePriority(installed)

	var stale []netlink.Rule
	for _, have := range installed {
		switch s := selectorOf(have); {
		case have.Table != r.table():
		case missing[s] && have.Priority == priority:
			delete(missing, s)
		default:
			stale = append(stale, have)
		}
	}
	for s := range missing {
		if failure := r.handle.Execute(r.ruleRequest(unix.RTM_NEWRULE, s, priority)); failure != nil {
			err = fmt.Errorf("add a routing rule: %w", failure)
		}
	}
	for _, have := range stale {
		if failure := r.handle.Execute(r.ruleRequest(unix.RTM_DELRULE, selectorOf(have), have.Priority)); failure != nil {
			err = fmt.Errorf("remove a routing rule: %w", failure)
		}
	}
	return err
}

func selectorOf(rule netlink.Rule) selector {
	s := selector{to: hostOf(rule.Dst), protocol: rule.IPProto}
	if rule.Sport != nil {
		s.source = *rule.Sport
	}
	if rule.Dport != nil {
		s.destination = *rule.Dport
	}
	return s
}

// choosePriority returns a priority that precedes the rules of other programs, and describes a rule that it does not
// precede. Linux puts a new rule without a priority just ahead of all others, so each restart of a VPN client lowers
// the result. At 0 the client's rules would be reversed, and local traffic would enter its tunnel. The rules therefore
// stay where they are once they have reached priorityFloor.
func choosePriority(installed []netlink.Rule) (priority int, overruled string) {
	current, first := rulePriority, netlink.Rule{Priority: rulePriority + 1}
	for _, rule := range installed {
		if rule.Table > tableBase && rule.Table <= tableBase+maxRulePort {
			current = min(current, rule.Priority)
		} else if rule.Table != unix.RT_TABLE_LOCAL && rule.Priority < first.Priority {
			first = rule
		}
	}
	priority = max(first.Priority-1, 0)
	if current <= priorityFloor {
		priority = max(priority, current)
	}
	if first.Priority <= priority {
		overruled = fmt.Sprintf("priority %d, table %d", first.Priority, first.Table)
	}
	return priority, overruled
}

// ruleRequest builds the request itself, because package netlink writes four bytes for the one-byte IP protocol.
func (r *routing) ruleRequest(command int, s selector, priority int) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(command, unix.NLM_F_ACK)
	request.AddData(&nl.RtMsg{RtMsg: unix.RtMsg{
		Family: uint8(family(r.own)), Dst_len: uint8(s.to.BitLen()), Type: s.action(),
	}})
	add := func(kind int, value []byte) { request.AddData(nl.NewRtAttr(kind, value)) }
	add(unix.FRA_TABLE, nl.Uint32Attr(uint32(r.table())))
	add(unix.FRA_PRIORITY, nl.Uint32Attr(uint32(priority)))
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
