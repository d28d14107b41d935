package apiv1

import "net/netip"

// Paths is the result of testing the network from one node to others.
type Paths struct {
	From    string `json:"from"`
	Address string `json:"address,omitempty"` // why the node's own address may not be permanently reachable
	To      []Path `json:"to"`
}

// Path is the result for one address of another node. The path is healthy if TCP and Identity are empty and Most equals
// MTU: hamgr's port is open, and packets of all sizes arrive.
type Path struct {
	To       string `json:"to"`
	Second   bool   `json:"second,omitempty"`   // the address is second_addr, which only carries heartbeats
	TCP      string `json:"tcp,omitempty"`      // why no TCP connection could be made
	Identity string `json:"identity,omitempty"` // why the peer could not be authenticated as that node
	Device   string `json:"device"`             // the outgoing network interface
	MTU      int    `json:"mtu"`                // the MTU of that interface
	Most     int    `json:"most"`               // the largest UDP probe that was answered, in bytes; 0 if none was
	Lossy    bool   `json:"lossy,omitempty"`    // larger probes may have been lost for other reasons than their size
}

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
}

// ProbeAddress is where a host receives probes in one guest network. It is empty while the host cannot receive any.
type ProbeAddress struct {
	MAC   string `json:"mac,omitempty"`
	Token uint32 `json:"token,omitempty"` // identifies the host's socket in the probes
}

// NetworkProbe asks a host to count another host's probes in a guest network, and to send some back.
type NetworkProbe struct {
	Network string       `json:"network"` // the name of the part
	From    ProbeAddress `json:"from"`
	Frames  int          `json:"frames"` // how many to send; the host sends at most three
}

// NetworkProbeReply is the answer to a NetworkProbe. Only the changes of its counters have a meaning.
type NetworkProbeReply struct {
	Address   ProbeAddress `json:"address"`
	Received  uint64       `json:"received"`  // the probes that have arrived from the host that asks
	Successes uint64       `json:"successes"` // how often the answering host has exchanged probes with any other
}
