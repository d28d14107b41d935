package hostnet

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// Reach watches whether other hosts can reach a guest that has come to this host. What they send it arrives at one port of the guest's bridge, and has to
// leave by another: both are counted. So nothing is said of a guest to which nobody sends anything. It belongs to one goroutine. Close ends it.
type Reach struct {
	Guest string
	NICs  []NIC
	ways  []*way // nil: nothing is counted yet
}

// Look says why other hosts cannot reach the guest, and what helps; empty: as far as this host knows, they can. off are the taps whose link the guest's
// user has switched off.
func (r *Reach) Look(ctx context.Context, off map[string]bool) (string, error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return "", err
	}
	var all []string
	add := func(tap, why string) {
		if why != "" {
			all = append(all, fmt.Sprintf("other hosts cannot reach it through %s: %s", tap, why))
		}
	}
	for _, n := range r.NICs {
		why, err := unreachable(n, links)
		if err != nil {
			return "", err
		}
		if off[n.Tap] {
			why = fmt.Sprintf("its link is set to down; run virsh domif-setlink %s %s up", shell.Arg(r.Guest), n.Tap)
		}
		add(n.Tap, why)
	}
	if len(all) > 0 {
		r.Close() // the ports may be others when that is mended
	} else if r.ways == nil {
		return "", r.count(links)
	}
	for _, w := range r.ways {
		why, err := w.look(ctx)
		if err != nil {
			return "", err
		}
		add(w.tap.Attrs().Name, why)
	}
	return strings.Join(all, "; "), nil
}

// unreachable says why other hosts cannot reach a guest through an interface, by how that is attached here; empty: they can. Who restarts a host's
// network, or makes a bridge anew, may leave the guests without.
func unreachable(n NIC, links []netlink.Link) (why string, err error) {
	tap, bridge := linksOf(n, links)
	if tap == nil { // its QEMU is ending
		return "", nil
	}
	switch {
	case tap.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("it is down; run ip link set %s up", n.Tap), nil
	case n.Bridge == "" || n.OpenVSwitch:
		return "", nil
	case bridge == nil:
		return fmt.Sprintf("its bridge %s no longer exists; recreate it, then run ip link set %s master %s", n.Bridge, n.Tap, n.Bridge), nil
	case tap.Attrs().MasterIndex == 0 && n.Configured:
		return fmt.Sprintf("it is not attached to a bridge, and libvirt must configure its port in %s; detach and reattach the interface, or restart the guest",
			n.Bridge), nil
	case tap.Attrs().MasterIndex == 0:
		return fmt.Sprintf("it is not attached to a bridge; run ip link set %s master %s", n.Tap, n.Bridge), nil
	case bridge.Type() != "bridge":
		return "", nil
	case bridge.Attrs().Flags&net.FlagUp == 0:
		return fmt.Sprintf("its bridge is down; run ip link set %s up", bridge.Attrs().Name), nil
	}
	ways := waysOut(n.Tap, bridge, links)
	if len(ways) == 0 { // libvirt's own bridges are as the user wants them, and one with an address may be routed by its host
		addrs, err := rtnl.AddrList(bridge)
		routed := slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return !a.IP.IsLinkLocalUnicast() })
		if err != nil || routed || strings.HasPrefix(bridge.Attrs().Name, "virbr") {
			return "", err
		}
	}
	return noWayOut(bridge, ways), nil
}

// linksOf are the tap of an interface and the bridge that it is in, or should be in; nil: there is none.
func linksOf(n NIC, links []netlink.Link) (tap, bridge netlink.Link) {
	for _, l := range links {
		if l.Attrs().Name == n.Tap {
			tap = l
		}
	}
	if tap == nil {
		return nil, nil
	}
	for _, l := range links {
		if l.Attrs().Index == tap.Attrs().MasterIndex || tap.Attrs().MasterIndex == 0 && l.Attrs().Name == n.Bridge {
			bridge = l
		}
	}
	return tap, bridge
}

// waysOut are the ports of a bridge that lead to other hosts. Taps with names by libvirt or hamgr are those of guests; another one may belong to a
// VPN.
func waysOut(tap string, bridge netlink.Link, links []netlink.Link) (ports []netlink.Link) {
	for _, l := range links {
		port := l.Attrs().Name
		if l.Attrs().MasterIndex == bridge.Attrs().Index && port != tap && !strings.HasPrefix(port, "vnet") && !strings.HasPrefix(port, TapPrefix) {
			ports = append(ports, l)
		}
	}
	return ports
}

// noWayOut says why a bridge with these ways out leads nowhere; empty: one of them is up.
func noWayOut(bridge netlink.Link, ways []netlink.Link) string {
	const up = unix.IFF_UP | unix.IFF_LOWER_UP
	switch {
	case len(ways) == 0:
		return noPort(bridge.Attrs().Name)
	case slices.ContainsFunc(ways, func(l netlink.Link) bool { return l.Attrs().RawFlags&up == up }):
		return ""
	}
	return fmt.Sprintf("%s, the uplink of its bridge %s, is down or has no carrier; run ip link set %s up, or check the cable",
		names(ways), bridge.Attrs().Name, ways[0].Attrs().Name)
}

func noPort(bridge string) string {
	return fmt.Sprintf("its bridge %s has no uplink; run ip link set DEVICE master %s", bridge, bridge)
}

func names(links []netlink.Link) string {
	var list []string
	for _, l := range links {
		list = append(list, l.Attrs().Name)
	}
	return strings.Join(list, " and ")
}

// Proven says that something has come through since the guest is watched.
func (r *Reach) Proven() bool {
	return slices.ContainsFunc(r.ways, func(w *way) bool {
		return slices.ContainsFunc(w.kinds, func(p *passing) bool { return p.behind == nil })
	})
}

// Close ends the counting.
func (r *Reach) Close() {
	for _, w := range r.ways {
		w.said.close()
		for _, p := range w.kinds {
			p.close()
		}
	}
	r.ways = nil
}

// way is that of one interface of a guest through its bridge.
type way struct {
	tap, bridge netlink.Link
	out         []netlink.Link
	said        counters // what the guest has sent; nil: it has sent something
	kinds       []*passing
	tried       time.Time // the bridge
	filters     bool      // and that it drops packets
	why         string
}

// passing counts packets of one kind, until the first one has come through: what a firewall drops after that, it is there to drop.
type passing struct {
	kind   string
	before counters // at the ports that lead to other hosts
	behind counters // at the guest's; nil: one has come through
	missed int
}

const (
	// missedLeast is how many packets of a kind have to be lost in the bridge, and none to come through, until that is a fault.
	missedLeast = 3
	// tryEvery is the time between two tries of a bridge that loses packets.
	tryEvery = 30 * time.Second
)

// count begins to, where there is something to count: not with Open vSwitch.
func (r *Reach) count(links []netlink.Link) error {
	r.ways = []*way{}
	for _, n := range r.NICs {
		tap, bridge := linksOf(n, links)
		mac, err := net.ParseMAC(n.MAC)
		if tap == nil || bridge == nil || bridge.Type() != "bridge" || err != nil {
			continue
		}
		w := &way{tap: tap, bridge: bridge, out: waysOut(n.Tap, bridge, links)}
		r.ways = append(r.ways, w)
		if w.said, err = count(sentBy(mac), tap); err != nil {
			r.Close()
			return err
		}
		for _, k := range packetKinds {
			if k.typ == other {
				continue
			}
			p := &passing{kind: k.name}
			w.kinds = append(w.kinds, p)
			which := toGuest(k.typ, mac, bridge.Attrs().HardwareAddr)
			if p.before, err = count(which, w.out...); err == nil {
				p.behind, err = count(which, tap)
			}
			if err != nil {
				r.Close()
				return err
			}
		}
	}
	return nil
}

// look says why packets for the guest do not get through. Until the guest sends something, as when it boots, its bridge may still look for it where it was.
func (w *way) look(ctx context.Context) (string, error) {
	silent := w.said != nil
	if n, err := w.said.more(); err != nil {
		return "", err
	} else if n > 0 {
		w.said.close()
		w.said = nil
	}
	var lost []string
	for _, p := range w.kinds {
		is, err := p.lost()
		if err != nil {
			return "", err
		}
		if silent {
			p.missed = 0
		} else if is {
			lost = append(lost, p.kind)
		}
	}
	if len(lost) == 0 {
		w.why = ""
		return "", nil
	}
	if time.Since(w.tried) < tryEvery {
		return w.why, nil
	}
	why, err := Filters(ctx, w.bridge.Attrs().Name)
	if err != nil {
		return "", err
	}
	w.tried = time.Now()
	switch {
	case why != "":
		w.filters = true
	case w.filters: // somebody has mended that, and nothing has come since
		w.filters = false
		for _, p := range w.kinds {
			p.missed = 0
		}
	default:
		why = w.lose(strings.Join(lost, " and "))
	}
	w.why = why
	return why, nil
}

// lose says what is known when packets do not get through a bridge that forwards others.
func (w *way) lose(kinds string) string {
	tap, bridge := w.tap.Attrs().Name, w.bridge.Attrs().Name
	const forwarding = 3
	if state := sysfile.Number(filepath.Join("/sys", "class/net", tap, "brport"), "state"); state > 0 && state < forwarding {
		return fmt.Sprintf("%s has spanning tree enabled, which blocks a new port for %v", bridge, 2*forwardDelay(bridge))
	}
	isolated := func(l netlink.Link) bool {
		port, err := rtnl.LinkGetProtinfo(l)
		return err == nil && port.Isolated
	}
	if at := slices.IndexFunc(w.out, isolated); at >= 0 && isolated(w.tap) {
		return fmt.Sprintf("both are isolated ports of %s; run bridge link set dev %s isolated off", bridge, w.out[at].Attrs().Name)
	}
	return fmt.Sprintf("%s packets for it arrive at this host, and %s does not forward them to %s; compare its ports (bridge -d link, bridge vlan)",
		kinds, bridge, tap)
}

// lost says that packets arrive at this host, and none gets through.
func (p *passing) lost() (bool, error) {
	n, err := p.before.more() // first, as one may be under way
	if err != nil || p.behind == nil {
		return false, err
	}
	p.missed += n
	if n, err = p.behind.more(); n > 0 {
		p.close()
		return false, nil
	}
	return p.missed >= missedLeast, err
}

func (p *passing) close() {
	p.before.close()
	p.behind.close()
	p.before, p.behind = nil, nil
}

// toGuest are packets of a type that do not come from the guest's bridge itself, and so from this host.
func toGuest(typ uint16, guest, bridge net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(typ), SkipTrue: 9},
		bpf.LoadAbsolute{Off: 0, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(guest), SkipTrue: 7},
		bpf.LoadAbsolute{Off: 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(guest[4:])), SkipTrue: 5},
		bpf.LoadAbsolute{Off: 6, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(bridge), SkipTrue: 2},
		bpf.LoadAbsolute{Off: 10, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(bridge[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1},
		bpf.RetConstant{Val: 0},
	}
}

// sentBy are packets that somebody sends.
func sentBy(mac net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: 6, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(mac), SkipTrue: 3},
		bpf.LoadAbsolute{Off: 10, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(mac[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1},
		bpf.RetConstant{Val: 0},
	}
}

// counters count packets at ports. They keep none of them.
type counters []*packet.Conn

// count counts the packets that a program lets through.
func count(which []bpf.Instruction, ports ...netlink.Link) (all counters, err error) {
	program, err := bpf.Assemble(which)
	if err != nil {
		return nil, err
	}
	for _, port := range ports {
		c, err := packet.Listen(&net.Interface{Index: port.Attrs().Index}, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: program})
		if err != nil {
			all.close()
			return nil, fmt.Errorf("count packets at %s: %w", port.Attrs().Name, err)
		}
		if raw, err := c.SyscallConn(); err == nil { // the kernel keeps one packet then, and counts the others all the same
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 0) })
		}
		all = append(all, c)
	}
	return all, nil
}

// more is how many have come since the last call.
func (all counters) more() (n int, err error) {
	for _, c := range all {
		s, err := c.Stats()
		if err != nil {
			return n, fmt.Errorf("count packets: %w", err)
		}
		n += int(s.Packets)
	}
	return n, nil
}

func (all counters) close() {
	for _, c := range all {
		c.Close()
	}
}
