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
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

// Bridges with the same name on two hosts need not be in the same network. To find out, the guest's host broadcasts
// probes from its bridges (Call), and the other host listens for them on its own (CheckBridges).

const (
	probeDuration = 10 * time.Second       // how long probes are sent
	probeInterval = 100 * time.Millisecond // the time between two probes
	listenTimeout = 2 * time.Second        // how long the other host waits for a probe
)

// Bridges is like Call, but also tests which packets each bridge drops.
func Bridges(ctx context.Context, nics []NIC) (bridges []apiv1.Bridge, err error) {
	bridges, err = Call(nics)
	for i := 0; i < len(bridges) && err == nil; i++ {
		bridges[i].Filters, err = Filters(ctx, bridges[i].Name)
	}
	return bridges, err
}

// Call describes the Linux bridges of a guest on this host, and starts broadcasting probes from them. The probes
// continue in the background for probeDuration.
func Call(nics []NIC) (bridges []apiv1.Bridge, err error) {
	var links linkList
	links, err = rtnl.LinkList()
	if err != nil {
		return nil, err
	}
	for _, n := range nics {
		_, link := links.tapAndBridge(n)
		isDuplicate := func(b apiv1.Bridge) bool { return b.Name == link.Attrs().Name }
		if !isBridge(link) || slices.ContainsFunc(bridges, isDuplicate) {
			continue
		}
		hasUplink := uplinkProblem(link, links.uplinks(link, n.Tap)) == ""
		b := apiv1.Bridge{Name: link.Attrs().Name, MTU: link.Attrs().MTU, Routed: !hasUplink}
		if !n.Configured { // Otherwise the guest may be in another VLAN than the probes.
			if err := startProbes(link.Attrs()); err != nil {
				return nil, fmt.Errorf("send probes from %s: %w", b.Name, err)
			}
			b.MAC = link.Attrs().HardwareAddr.String()
		}
		bridges = append(bridges, b)
	}
	return bridges, nil
}

// startProbes broadcasts RARP requests from the bridge's own MAC address, so that switches learn nothing new from them.
func startProbes(bridge *netlink.LinkAttrs) error {
	device := &net.Interface{Index: bridge.Index, Name: bridge.Name, HardwareAddr: bridge.HardwareAddr}
	c, err := packet.Listen(device, packet.Raw, unix.ETH_P_RARP, nil)
	if err != nil {
		return err
	}
	go func() {
		defer c.Close()
		wait.Within(context.Background(), probeDuration, probeInterval, func() (stop bool) {
			_, err := c.WriteTo(rarpFrame(bridge.HardwareAddr), &packet.Addr{HardwareAddr: broadcast})
			return err != nil // The bridge has been removed.
		})
	}()
	return nil
}

// errCannotListen means that this host cannot tell whether another host's probes arrive.
var errCannotListen = errors.New("this host has no such bridge with an uplink")

// CheckBridges compares this host's bridges with those of a guest's host, which must be sending probes. It returns a
// warning for each difference that would affect the guest here. With q.Hear it checks only whether the probes arrive,
// and fails if this host cannot tell.
func CheckBridges(ctx context.Context, q apiv1.BridgeCheck) (found finding.List, err error) {
	var links linkList
	links, err = rtnl.LinkList()
	if err != nil {
		return nil, err
	}
	for _, remote := range q.Bridges {
		local := links.named(remote.Name)
		if q.Hear && (!isBridge(local) || remote.MAC == "" || uplinkProblem(local, links.uplinks(local, "")) != "") {
			return nil, errCannotListen
		}
		if !isBridge(local) { // preflight.CheckHost reports a missing bridge.
			continue
		}
		if !q.Hear {
			differences, err := compareSettings(ctx, local, remote, q.Host)
			if err != nil {
				return nil, err
			}
			found = append(found, differences...)
			if remote.MAC == "" || remote.Routed {
				continue
			}
		}
		problem, err := listenForProbes(ctx, local, links.uplinks(local, ""), remote, q.Host)
		if err != nil {
			return nil, err
		}
		if problem != "" {
			found = append(found, finding.Warn(finding.BridgeUnreachable, "would make it unreachable: %s", problem))
		}
	}
	return found, nil
}

// compareSettings warns if the local bridge drops other packets than the one on the guest's host, or has a smaller MTU.
func compareSettings(ctx context.Context, local netlink.Link, remote apiv1.Bridge,
	host string,
) (found finding.List, err error) {
	filters, err := Filters(ctx, remote.Name)
	if filters != "" && filters != remote.Filters {
		found = append(found, finding.Warn(finding.BridgeFilters, "may make it unreachable: %s", filters))
	}
	if mtu := local.Attrs().MTU; mtu < remote.MTU {
		found = append(found, finding.Warn(finding.BridgeMTU,
			"has an MTU of %d on %s, but %s has %d: larger packets would be lost", mtu, remote.Name, host, remote.MTU).
			Advise("set the same MTU on the ports of %s", remote.Name))
	}
	return found, err
}

// listenForProbes returns why the probes from another host's bridge do not reach the local one, or "" if they do.
func listenForProbes(ctx context.Context, local netlink.Link, uplinks linkList, remote apiv1.Bridge,
	host string,
) (problem string, err error) {
	mac, err := net.ParseMAC(remote.MAC)
	problem = uplinkProblem(local, uplinks)
	// The bridges of cloned hosts have the same MAC address, so their probes cannot be told apart.
	if problem != "" || err != nil || slices.Equal(mac, local.Attrs().HardwareAddr) {
		return problem, err
	}
	probes, err := newCounter(fromMAC(mac), uplinks...)
	if err != nil {
		return "", err
	}
	defer probes.close()
	for deadline := time.Now().Add(listenTimeout); time.Now().Before(deadline); {
		n, err := probes.take()
		if n > 0 || err != nil {
			return "", err
		}
		if err := wait.Sleep(ctx, probeInterval); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s receives none of the probes that %s sends from its %s; "+
		"check that the switch has %s in the same VLAN", remote.Name, host, remote.Name, uplinks), nil
}

// Unheard returns the message for a guest whose host's probes reach none of the other hosts.
func Unheard(own []apiv1.Bridge, otherHosts []string) string {
	slices.Sort(otherHosts)
	var problems []string
	for _, b := range own {
		advice := "; check that the switch has this host's port in the same VLAN as theirs"
		if b.Routed {
			advice = ": " + noUplinkMessage(b.Name)
		}
		problems = append(problems,
			fmt.Sprintf("probes from %s do not arrive at %s%s", b.Name, strings.Join(otherHosts, " and "), advice))
	}
	return "other hosts cannot reach it: " + strings.Join(problems, "; ")
}
