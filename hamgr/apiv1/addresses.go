package apiv1

import "net/netip"

// Connection is a TCP connection of a guest.
type Connection struct {
	Guest netip.AddrPort `json:"guest"`
	Peer  netip.AddrPort `json:"peer"`
	MAC   string         `json:"mac"` // the Ethernet address of the guest's interface
	Via   string         `json:"via"` // the Ethernet address of the peer, or of the router
}

// SourceAddress is a MAC address from which a guest has sent frames, such as that of a container.
type SourceAddress struct {
	NIC  string `json:"nic"` // the MAC address of the guest's interface
	MAC  string `json:"mac"`
	VLAN int    `json:"vlan,omitempty"` // the tag that the guest gave the frames

	// Lease is an IPv4 address that libvirt's DHCP snooping permits at the interface, until Expires.
	Lease   netip.Addr `json:"lease,omitzero"`
	Expires int64      `json:"expires,omitempty"` // in seconds since 1970
}
