package apiv1

import "net/netip"

// Paths is what gets through from a host to others.
type Paths struct {
	From    string `json:"from"`
	Address string `json:"address,omitempty"` // why others may not reach the host at its address for good
	To      []Path `json:"to"`
}

// Path is what gets through to one address of another host. Nothing on it has hamgr's port closed, and packets of all sizes arrive, if TCP and Identity are empty and
// Most is MTU.
type Path struct {
	To       string `json:"to"`
	Second   bool   `json:"second,omitempty"`   // it is second_addr, where there are only heartbeats
	TCP      string `json:"tcp,omitempty"`      // why there is no connection
	Identity string `json:"identity,omitempty"` // why there is one, and the other end is not that host
	Device   string `json:"device"`             // through which the packets leave
	MTU      int    `json:"mtu"`                // of that device
	Most     int    `json:"most"`               // the size of the largest packet that the host has answered over UDP; 0: none
}

// Connection is a TCP connection of a guest.
type Connection struct {
	Guest netip.AddrPort `json:"guest"`
	Peer  netip.AddrPort `json:"peer"`
	MAC   string         `json:"mac"` // of the guest's card
	Via   string         `json:"via"` // the Ethernet address of the peer, or of the router
}
