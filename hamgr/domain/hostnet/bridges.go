package hostnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// callFor is how long a bridge calls others of its network, and hearFor how long one of them waits for that.
	callFor   = 10 * time.Second
	hearFor   = 2 * time.Second
	callEvery = 100 * time.Millisecond
)

// Bridges are those that a guest of this host is attached to, with what is dropped there. They call others as those of Call do.
func Bridges(ctx context.Context, nics []NIC) (list []apiv1.Bridge, err error) {
	list, err = Call(nics)
	for i := range list {
		if err == nil {
			list[i].Filters, err = Filters(ctx, list[i].Name)
		}
	}
	return list, err
}

// Call has the bridges of a guest call the bridges of other hosts for callFor, which CompareBridges waits for.
func Call(nics []NIC) (list []apiv1.Bridge, err error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, err
	}
	for _, n := range nics {
		tap, link := linksOf(n, links)
		if link == nil || link.Type() != "bridge" || slices.ContainsFunc(list, func(b apiv1.Bridge) bool { return b.Name == link.Attrs().Name }) {
			continue
		}
		b := apiv1.Bridge{Name: link.Attrs().Name, MTU: link.Attrs().MTU, Routed: noWayOut(link, waysOut(tap.Attrs().Name, link, links)) != ""}
		if !n.Configured { // else the guest may be in another VLAN than the bridge
			if b.MAC, err = call(link); err != nil {
				return nil, fmt.Errorf("send probes from %s: %w", b.Name, err)
			}
		}
		list = append(list, b)
	}
	return list, nil
}

// call has a bridge send for a while what all others of its network receive. It is in the bridge's own name, so no switch learns anything new.
func call(bridge netlink.Link) (mac string, err error) {
	a := bridge.Attrs()
	c, err := packet.Listen(&net.Interface{Index: a.Index, Name: a.Name, HardwareAddr: a.HardwareAddr}, packet.Raw, unix.ETH_P_RARP, nil)
	if err != nil {
		return "", err
	}
	go func() {
		defer c.Close()
		for until := time.Now().Add(callFor); time.Now().Before(until); time.Sleep(callEvery) {
			if _, err := c.WriteTo(rarp(a.HardwareAddr), &packet.Addr{HardwareAddr: broadcast}); err != nil {
				return // as the bridge is gone
			}
		}
	}()
	return a.HardwareAddr.String(), nil
}

// errNoWay: this host cannot say whether another one can be reached.
var errNoWay = errors.New("this host has no such bridge with an uplink")

// CompareBridges says what a guest would have otherwise on this host's bridges than on those of the host where it runs, which call this one now; or only
// which of them this host does not hear.
func CompareBridges(ctx context.Context, q apiv1.BridgeCheck) (list []string, err error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, err
	}
	for _, b := range q.Bridges {
		at := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == b.Name && l.Type() == "bridge" })
		if q.Hear && (at < 0 || b.MAC == "" || noWayOut(links[at], waysOut("", links[at], links)) != "") {
			return nil, errNoWay
		}
		if at < 0 { // it cannot take the guest at all
			continue
		}
		if !q.Hear {
			filters, err := Filters(ctx, b.Name)
			if err != nil {
				return nil, err
			}
			if filters != "" && filters != b.Filters {
				list = append(list, "may make it unreachable: "+filters)
			}
			if mtu := links[at].Attrs().MTU; mtu < b.MTU {
				list = append(list, fmt.Sprintf("has an MTU of %d on %s, but %s has %d: larger packets would be lost; set the same MTU on the ports of %s",
					mtu, b.Name, q.Host, b.MTU, b.Name))
			}
			if b.MAC == "" || b.Routed {
				continue
			}
		}
		why, err := deaf(ctx, links[at], waysOut("", links[at], links), q.Host, b)
		if err != nil {
			return nil, err
		}
		if why != "" {
			list = append(list, "would make it unreachable: "+why)
		}
	}
	return list, nil
}

// deaf says why a bridge receives nothing of what its namesake on another host sends; empty: it does.
func deaf(ctx context.Context, bridge netlink.Link, ways []netlink.Link, host string, b apiv1.Bridge) (string, error) {
	mac, err := net.ParseMAC(b.MAC)
	if why := noWayOut(bridge, ways); why != "" || err != nil || slices.Equal(mac, bridge.Attrs().HardwareAddr) { // of a cloned host
		return why, err
	}
	heard, err := count(sentBy(mac), ways...)
	if err != nil {
		return "", err
	}
	defer heard.close()
	for until := time.Now().Add(hearFor); time.Now().Before(until); {
		if n, err := heard.more(); n > 0 || err != nil {
			return "", err
		}
		if err := wait.For(ctx, callEvery); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s receives none of the probes that %s sends from its %s; check that the switch has %s in the same VLAN", b.Name, host, b.Name, names(ways)), nil
}

// Unheard says that other hosts, which have these bridges, too, receive nothing of what this one's send.
func Unheard(own []apiv1.Bridge, others []string) string {
	slices.Sort(others)
	var all []string
	for _, b := range own {
		why := fmt.Sprintf("probes from %s do not arrive at %s", b.Name, strings.Join(others, " and "))
		if b.Routed {
			all = append(all, why+": "+noPort(b.Name))
		} else {
			all = append(all, why+"; check that the switch has this host's port in the same VLAN as theirs")
		}
	}
	return "other hosts cannot reach it: " + strings.Join(all, "; ")
}

// GuestBridges are the bridges of this host that guests are attached to, or could be: those that lead to a network card or have a guest's tap.
func GuestBridges() (names []string) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil
	}
	for _, b := range links {
		if b.Type() == "bridge" && slices.ContainsFunc(links, func(l netlink.Link) bool {
			return l.Attrs().MasterIndex == b.Attrs().Index && l.Type() != "veth" // containers have those
		}) {
			names = append(names, b.Attrs().Name)
		}
	}
	return names
}
