package rtnl

import (
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

// BridgeVlanList returns the VLANs of all bridges and their ports, by the index of the link.
func BridgeVlanList() (map[int32][]*nl.BridgeVlanInfo, error) {
	return retryQuery(netlink.BridgeVlanList)
}
