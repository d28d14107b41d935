package apiv1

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
