package annex

import (
	"net/netip"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Function is a network function to measure. Each has a different kind of state (clause 5.2).
type Function int

// The functions.
const (
	NAT      Function = iota // hamgr-nat, which has state for each flow
	Monitor                  // counts traffic by network, so many flows share its state
	Balancer                 // reads a list of servers that an operator writes, and tracks flows
)

// Functions lists all functions.
var Functions = []Function{NAT, Monitor, Balancer}

func (f Function) String() string { return []string{"NAT", "monitor", "load balancer"}[f] }

var (
	outside = [4]byte{198, 51, 100, 7}
	inside  = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	servers = []nat.Endpoint{
		{Addr: [4]byte{10, 1, 0, 1}, Port: 80},
		{Addr: [4]byte{10, 1, 0, 2}, Port: 80},
		{Addr: [4]byte{10, 1, 0, 3}, Port: 80},
	}
)

func (f Function) handler() vnf.Handler {
	return []vnf.Handler{&nat.NAT{Outside: outside, Inside: inside}, &monitor{}, &balancer{}}[f]
}
