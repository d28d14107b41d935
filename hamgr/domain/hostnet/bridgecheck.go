package hostnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/internal/wait"
)

// errCannotListen means that this host cannot tell whether another host's probes arrive.
var errCannotListen = errors.New("this host has no such bridge with an uplink")

// CheckBridges compares this host's bridges with those of a guest's host, which must be sending probes. It returns a
// warning for each difference that would affect the guest here. With q.Hear it checks only whether the probes arrive,
// and fails if this host cannot tell, unless q.Backup is set.
func CheckBridges(ctx context.Context, q apiv1.BridgeCheck) (found finding.List, err error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}

	for _, remote := range q.Bridges {
		name := cmp.Or(remote.Local, remote.Name)
		local, err := links.segmentOf(ctx, NIC{Bridge: name, Port: Port{VLAN: remote.VLAN}})
		if err != nil {
			return nil, err
		}
		if q.Hear && !q.Backup && (!local.canListen(remote) || local.uplinkProblem() != "") {
			return nil, errCannotListen
		}

		if local != nil && !q.Hear {
			differences, err := compareSettings(ctx, local.bridge, remote, q.Host)
			if err != nil {
				return nil, err
			}
			found = append(found, differences...)
		}

		var problem string
		switch {
		case local == nil && q.Backup:
			problem = "there is no bridge " + name + "; create it"
		case local == nil: // preflight.CheckHost reports a missing bridge.
		case !remote.Routed || q.Hear && !q.Backup:
			if problem, err = links.connectionProblem(ctx, local, remote, q.Host); err != nil {
				return nil, err
			}
		}
		if problem != "" {
			found = append(found, finding.Warn(finding.BridgeUnreachable, "would make it unreachable: %s", problem))
		}
	}
	return found, nil
}

// canListen reports whether the probes from another host's bridge can be observed in the segment, which may be nil.
func (s *segment) canListen(remote apiv1.Bridge) bool {
	return s != nil && !s.opaque && remote.MAC != ""
}

// connectionProblem returns why a local segment is not connected to another host's bridge, or "" if it may be.
func (links linkList) connectionProblem(
	ctx context.Context, local *segment, remote apiv1.Bridge, host string,
) (string, error) {
	_, problem, err := links.checkTrunk(ctx, local, remote.Trunk)
	if err != nil {
		return "", err
	}
	problem = cmp.Or(local.uplinkProblem(), problem)
	if problem != "" || !local.canListen(remote) {
		return problem, nil
	}
	return listenForProbes(ctx, local, remote, host)
}

// compareSettings warns if the local bridge drops other packets than the one on the guest's host, has a smaller MTU, or
// has a spanning tree.
func compareSettings(ctx context.Context, local netlink.Link, remote apiv1.Bridge,
	host string,
) (found finding.List, err error) {
	name := local.Attrs().Name
	filters, err := Filters(ctx, name)
	if err != nil {
		return nil, err
	}

	if filters != "" && filters != remote.Filters {
		found = append(found, finding.Warn(finding.BridgeFilters, "may make it unreachable: %s", filters))
	}
	if mtu := local.Attrs().MTU; mtu < remote.MTU {
		found = append(found, finding.Warn(finding.BridgeMTU,
			"has an MTU of %d on %s, but %s has %d: larger packets would be lost", mtu, name, host, remote.MTU).
			Advise("set the same MTU on the ports of %s", name))
	}
	spanning, _ := SpanningTrees(ctx, NIC{Bridge: name}) // A failure must not hide the other findings.
	return append(found, spanning...), nil
}

// listenForProbes returns why the probes from another host's bridge do not reach the local one, or "" if they do.
func listenForProbes(ctx context.Context, local *segment, remote apiv1.Bridge, host string) (string, error) {
	mac, err := net.ParseMAC(remote.MAC)
	// The bridges of cloned hosts have the same MAC address, so their probes cannot be told apart.
	if err != nil || slices.Equal(mac, local.bridge.Attrs().HardwareAddr) {
		return "", err
	}
	probes, err := newCounter(fromMAC(mac), local.uplinks...)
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
		"check that the switch has %s in the same VLAN", local.name(), host, remote.Name, local.uplinks), nil
}

// Unheard returns the message for a guest whose host's probes reach none of the other hosts.
func Unheard(own apiv1.Bridge, otherHosts []string) string {
	slices.Sort(otherHosts)
	advice := "; check that the switch has this host's port in the same VLAN as theirs"
	if own.Routed {
		advice = ": " + noUplinkMessage(own.Name)
	}
	return fmt.Sprintf("other hosts cannot reach it: probes from %s do not arrive at %s%s",
		own.Name, strings.Join(otherHosts, " and "), advice)
}
