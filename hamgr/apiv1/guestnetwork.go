package apiv1

// Bridge describes a bridge on a guest's host, as that host has just tested it.
type Bridge struct {
	Name    string `json:"name"`
	MTU     int    `json:"mtu"`
	Filters string `json:"filters,omitempty"` // the traffic that the host drops on this bridge
	MAC     string `json:"mac,omitempty"`     // the source address of its probes; empty if it sends none
	Routed  bool   `json:"routed,omitempty"`  // the bridge has no uplink port
	VLAN    int    `json:"vlan,omitempty"`    // the guest's VLAN on the bridge

	Trunk   string `json:"trunk,omitempty"`   // the guest's further VLANs that the uplinks carry, separated by commas
	Network string `json:"network,omitempty"` // the libvirt network, which may have another bridge on each host
	Local   string `json:"-"`                 // that network's bridge on the host that compares
}

// BridgeCheck asks a host to compare its bridges with those of a guest's host, which are currently sending probes.
type BridgeCheck struct {
	Host    string   `json:"host"`
	Bridges []Bridge `json:"bridges"`
	Hear    bool     `json:"hear,omitempty"` // only check whether the probes arrive

	// Backup adds to Hear that a missing bridge, uplink or VLAN is a finding instead of an error.
	Backup bool `json:"backup,omitempty"`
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

	// Guests has the MAC addresses of the answering host's protected guests in this network, separated by spaces.
	Guests string `json:"guests,omitempty"`
}
