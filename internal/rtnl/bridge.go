package rtnl

import (
	"errors"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// ForwardDelay returns the forward delay of a bridge, or 0 unless the kernel runs a spanning tree on it.
func ForwardDelay(bridge netlink.Link) (time.Duration, error) {
	const kernelSTP, tick = 1, 10 * time.Millisecond
	mode, err := linkInfo(bridge, unix.IFLA_INFO_DATA, unix.IFLA_BR_STP_STATE)
	if err != nil || nl.NativeEndian().Uint32(mode) != kernelSTP {
		return 0, err
	}
	ticks, err := linkInfo(bridge, unix.IFLA_INFO_DATA, unix.IFLA_BR_FORWARD_DELAY)
	if err != nil {
		return 0, err
	}
	return time.Duration(nl.NativeEndian().Uint32(ticks)) * tick, nil
}

// PortState returns the spanning tree state of a bridge port, as bridge(8) prints it.
func PortState(port netlink.Link) (string, error) {
	state, err := linkInfo(port, unix.IFLA_INFO_SLAVE_DATA, unix.IFLA_BRPORT_STATE)
	if err != nil {
		return "", err
	}
	return []string{"disabled", "listening", "learning", "forwarding", "blocking"}[min(state[0], 4)], nil
}

// linkInfo returns an attribute below IFLA_LINKINFO that package netlink does not parse.
func linkInfo(link netlink.Link, section, attribute uint16) ([]byte, error) {
	replies, err := retryQuery(func() ([][]byte, error) {
		req, msg := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_ACK), nl.NewIfInfomsg(unix.AF_UNSPEC)
		msg.Index = int32(link.Attrs().Index)
		req.AddData(msg)
		return req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	if err != nil {
		return nil, err
	}
	value := replies[0][unix.SizeofIfInfomsg:]
	for _, kind := range []uint16{unix.IFLA_LINKINFO, section, attribute} {
		attributes, err := nl.ParseRouteAttrAsMap(value)
		if value = attributes[kind].Value; len(value) == 0 {
			return nil, errors.Join(errors.New("it is no longer part of a bridge"), err)
		}
	}
	return value, nil
}

// ForwardingEntries lists the addresses that a bridge has at one of its ports.
func ForwardingEntries(port netlink.Link) ([]netlink.Neigh, error) {
	return retryQuery(func() ([]netlink.Neigh, error) { return netlink.NeighList(port.Attrs().Index, unix.AF_BRIDGE) })
}

// BridgeVlanList returns the VLANs of all bridges and their ports, by the index of the link.
func BridgeVlanList() (map[int32][]*nl.BridgeVlanInfo, error) {
	return retryQuery(netlink.BridgeVlanList)
}
